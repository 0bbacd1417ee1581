"""Collects the symptoms of one cause, until they become a problem. Pure."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Collection, Hashable, Iterable, Sequence
from typing import Literal, NamedTuple

from msgspec import structs

from pytest_swarm.analysis.audits.release.schema import SchemaChange, changes_named_in
from pytest_swarm.analysis.audits.release.skew import CauseCode
from pytest_swarm.analysis.causes.advice import VAGUE_CAUSES, Cause
from pytest_swarm.analysis.causes.exceptions import exception_kind
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.runtime.messages import Message
from pytest_swarm.verdict.model import Evidence, Step

OldOrNew = Literal["old", "new", ""]
FailedRoute = tuple[str, str, int]
"""The method, the path and the status of a failed request."""
_WITHOUT_A_CAUSE = {cause.code for cause in (*VAGUE_CAUSES, Cause.HANGS, Cause.REJECTED)}


class Rank(enum.IntEnum):
    """The order of problems, worst first."""

    URGENT = enum.auto()
    """The deploy is in an unknown state."""
    DOUBT = enum.auto()
    """The run is invalid or unproven."""
    DATA = enum.auto()
    RELEASE = enum.auto()
    """The versions are incompatible, or one of them fails."""
    STEP = enum.auto()
    LOSSES = enum.auto()
    STEADY = enum.auto()
    """It also fails without the change."""
    LIMIT = enum.auto()


class ProblemKind(enum.Enum):
    """Kinds of problems: each value is a rank, the templates of a title and a fix, and a code if it is not the name."""

    def __init__(self, rank: Rank, title: str, fix: str = "", code: str | None = None) -> None:
        self.rank = rank
        self.title = title
        self.fix = fix
        self.code = code or self.name.lower().replace("_", "-")

    def __call__(
        self, subject: Hashable = None, *, steps: Iterable[Step] = (), keys: Iterable[str] = (), **details: object
    ) -> Draft:
        """Return a draft. The `details` only fill the templates: they do not tell two problems apart."""
        return Draft(
            ProblemCause(self, subject),
            self.rank,
            self.code,
            title=Message(self.title, subject=subject, **details),
            fix=Message(self.fix, subject=subject, **details) if self.fix else "",
            steps=set(steps),
            keys=set(keys),
        )


class ProblemCause(NamedTuple):
    """What makes two problems the same, in one run or in two. It has no wording and no measured figure."""

    kind: enum.Enum | CauseCode
    """A `ProblemKind`, `Cause`, `SkewCause` or `FindingKind`."""
    subject: Hashable = None
    """Such as the service, the route or the node."""


class LoggedLine(NamedTuple):
    line: str
    age: str = ""
    origin: str = ""
    """The service, or else the image."""


@dataclasses.dataclass(eq=False)
class Draft:
    """A problem before it is shown. Decisions read its cause, never its title or its fix."""

    cause: ProblemCause
    rank: Rank
    code: str
    title: Message
    fix: Message | str = ""
    fixes: Sequence[Fix] = ()
    age: OldOrNew = ""
    """The version that fails, if it is only one."""
    evidence: list[Evidence] = dataclasses.field(default_factory=list)
    logged: list[LoggedLine] = dataclasses.field(default_factory=list)
    losses: list[Entry] = dataclasses.field(default_factory=list)
    hidden_by: Sequence[Entry] = ()
    """The losses of a caller, if its service would have lost the same requests."""
    routes: set[FailedRoute] = dataclasses.field(default_factory=set)
    steps: set[Step] = dataclasses.field(default_factory=set)
    keys: set[str] = dataclasses.field(default_factory=set)
    """The budget keys that count its symptoms, apart from its losses."""
    accept: list[str] = dataclasses.field(default_factory=list)
    """The keys of the settings that accept its symptoms."""
    accept_lines: tuple[str, ...] = ()
    """The lines that the verdict offers for the settings."""
    accepted_by: str = ""
    """A narrower way to accept it than its budget keys."""
    has_acceptance: bool = False
    """Whether its fix already has the line that accepts it."""
    has_failed_step: bool = False
    """Whether it made the update or the rollback fail, which no budget allows."""
    is_of_workers: bool = False
    """Whether only workers show it, so that it explains no lost request without a common exception."""
    rests_on_timing: bool = False
    """Whether only the times and statuses of its losses suggest its cause."""
    has_crashed_copy: bool = False
    """Whether a service's copy exited during a sweep."""
    known_changes: Sequence[SchemaChange] | None = None
    """The schema changes that cause it, if its source knows more than the exceptions say."""
    service: str = ""
    """The full name of the service that lost its requests."""
    preexisting: str = ""
    """The evidence that the old version has it too."""
    logged_failures: Collection[tuple[str, Failure]] = ()
    """The callers that logged why its requests failed, each with that reason."""

    def add(self, label: str, *texts: str) -> None:
        self.evidence += [Evidence(label, text) for text in texts if text]

    def add_to_fix(self, text: Message | str) -> None:
        self.fix = Message.join(" ", filter(None, [self.fix, text]))

    def restate(self, better: Draft) -> None:
        """Take over a more precise cause, with its title and its fix. The stable code stays."""
        self.cause = better.cause
        self.title = better.title
        self.fix = better.fix

    def absorb(self, other: Draft) -> None:
        """Take over the symptoms of a draft with the same cause. The title and the fix stay."""
        self.evidence += other.evidence
        self.logged += [logged for logged in other.logged if logged not in self.logged]
        self.losses += other.losses
        self.routes |= other.routes
        self.steps |= other.steps
        self.keys |= other.keys
        self.accept += other.accept
        self.has_crashed_copy |= other.has_crashed_copy
        # One symptom that may be new makes the whole problem so.
        if not other.preexisting:
            self.preexisting = ""

    def schema_changes(self, changes: Sequence[SchemaChange]) -> list[SchemaChange]:
        """Return the changes that its exceptions name."""
        if self.known_changes is not None:
            return [change for change in changes if structs.replace(change, use=None) in self.known_changes]
        return list(
            dict.fromkeys(change for logged in self.logged for change in changes_named_in(changes, logged.line))
        )


def merge(drafts: Iterable[Draft], changes: Sequence[SchemaChange]) -> list[Draft]:
    """Let each draft join the first earlier one that has its cause."""
    merged: list[Draft] = []
    for draft in drafts:
        if draft.known_changes is None and (home := _home_of(draft, merged, changes)):
            home.absorb(draft)
        else:
            merged.append(draft)
    return merged


def join_by_exception(drafts: Sequence[Draft]) -> list[Draft]:
    """Let the losses without a cause join a fault of the release that has their exception."""
    faults = [draft for draft in drafts if draft.rank is Rank.RELEASE and draft.code not in _WITHOUT_A_CAUSE]
    kept = []
    for draft in drafts:
        same = [fault for fault in faults if _traces(draft, ()) & _traces(fault, ())]
        if homes := [fault for fault in same if _says_less(draft, fault)]:
            if draft.rank is not Rank.RELEASE:
                draft.evidence = []  # its first loss, and its tasks at that time, are not those of the fault
            homes[0].absorb(draft)
        else:
            kept.append(draft)
    return kept


def _says_less(draft: Draft, fault: Draft) -> bool:
    if draft.cause.kind is SkewCause.NEW_VERSION:  # it says only which version fails
        return fault.age == "new" and fault.cause.kind is not SkewCause.NEW_VERSION
    return draft.code in _WITHOUT_A_CAUSE or draft.rests_on_timing


def _home_of(draft: Draft, earlier: Collection[Draft], changes: Sequence[SchemaChange]) -> Draft | None:
    """Faults of a release have one cause if they affect the same version, and share an exception or a failed route."""
    same = [other for other in earlier if other.cause == draft.cause]
    if draft.rank is not Rank.RELEASE:
        return next(iter(same), None)
    related = [other for other in earlier if other.rank is Rank.RELEASE and {other.age, draft.age} != {"old", "new"}]
    traces = _traces(draft, changes)
    by_exception = [other for other in related if traces & _traces(other, changes)]
    # The load sees less than the tests and the replay do: one route may fail there for two causes.
    by_route = [other for other in related if draft.losses and draft.routes & other.routes]
    of_servers = [other for other in related if other.keys and not other.is_of_workers]
    judged = [other for other in of_servers if draft.losses and draft.age == other.age != ""]
    return next(iter([*by_route, *by_exception, *same, *judged]), None)


def _traces(draft: Draft, changes: Sequence[SchemaChange]) -> set[object]:
    return {*(exception_kind(logged.line) for logged in draft.logged), *draft.schema_changes(changes)}
