"""What the detectors hand to the judge: harms, and claims about their causes. Pure."""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Collection, Hashable, Iterable, Sequence
from typing import Literal, NamedTuple

from msgspec import structs

from pytest_swarm.analysis.audits.release.schema import SchemaChange, changes_named_in
from pytest_swarm.analysis.audits.release.skew import CauseCode
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.proof import Proof, Source
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.runtime.messages import Message
from pytest_swarm.verdict.counts import BudgetCount
from pytest_swarm.verdict.model import ErrorOrigin, Evidence, Step

OldOrNew = Literal["old", "new", ""]
FailedRoute = tuple[str, str, int]
"""The method, the path and the status of a failed request."""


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
    """Each value is a rank, the templates of a title and a fix, a code if it is not the name, and the traits."""

    def __init__(
        self, rank: Rank, title: str, fix: str = "", code: str | None = None, traits: Trait = Trait.NONE
    ) -> None:
        self.rank = rank
        self.template = title
        self.fix = fix
        self.code = self.name.lower().replace("_", "-") if code is None else code
        self.traits = traits

    def claim(self, subject: Hashable = None, proof: Proof | None = None, **details: object) -> Claim:
        """The kind's fix applies only with a proof. The `details` fill the templates, and tell no problems apart."""
        if proof and self.fix and not proof.fix:
            proof = proof.with_fix(Message(self.fix, subject=subject, **details), proof.settings)
        title = Message(self.template, subject=subject, **details)
        return Claim(ProblemCause(self, subject), self.rank, self.code, title, proof, traits=self.traits)

    def __call__(
        self,
        subject: Hashable = None,
        proof: Proof | None = None,
        *,
        steps: Iterable[Step] = (),
        keys: Iterable[str] = (),
        **details: object,
    ) -> Harm:
        return Harm(self.claim(subject, proof, **details), steps=set(steps), keys=set(keys))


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

    def __str__(self) -> str:
        source = f"{self.age} {self.origin}".strip()
        return f"{source}: {self.line}" if source else self.line


@dataclasses.dataclass(frozen=True, eq=False)
class Claim:
    """A cause, and the harms that it explains. Without a proof, it says only what has failed, and has no fix."""

    cause: ProblemCause
    rank: Rank
    code: str
    """If it is empty, the claim makes a cause more precise, whose stable code and traits stay."""
    title: Message
    proof: Proof | None = None
    evidence: Sequence[Evidence] = ()
    """What it adds to its proof. It is shown only if the claim wins."""
    harms: Sequence[Harm] = ()
    requests: Collection[str] = frozenset()
    """The ids of the lost requests that it explains, whichever harms have them."""
    traits: Trait = Trait.NONE
    is_refutation: bool = False
    """Whether its proof only rules out the cause that a harm's own claim names."""

    @property
    def source(self) -> Source | None:
        return self.proof.source if self.proof else None

    def about(self, *harms: Harm, requests: Collection[str] = frozenset()) -> Claim:
        return dataclasses.replace(self, harms=harms, requests=requests)

    def refuting(self, harm: Harm) -> Claim:
        return dataclasses.replace(self, harms=(harm,), is_refutation=True)

    def coded_as(self, other: Claim) -> Claim:
        """Checks find a problem by its traits, and programs by its code, so the two stay together."""
        return dataclasses.replace(self, code=other.code, traits=other.traits)

    def proven_by(self, proof: Proof) -> Claim:
        return dataclasses.replace(self, proof=proof)

    def citing(self, label: str, *texts: str) -> Claim:
        return dataclasses.replace(self, evidence=(*self.evidence, *(Evidence(label, text) for text in texts if text)))


@dataclasses.dataclass(frozen=True, eq=False)
class Consequence:
    """The claim that harms and lost requests have the cause of another harm, whichever that is."""

    of: Harm
    source: Source | None
    harms: Sequence[Harm] = ()
    requests: Collection[str] = frozenset()


@dataclasses.dataclass(eq=False)
class Harm:
    """Something that has failed, with the claim of the detector that saw it. Decisions never read its texts."""

    claim: Claim
    age: OldOrNew = ""
    """The version that fails, if it is only one."""
    service: str = ""
    """The full name of the service that lost its requests."""
    evidence: list[Evidence] = dataclasses.field(default_factory=list)
    logged: list[LoggedLine] = dataclasses.field(default_factory=list)
    losses: list[Entry] = dataclasses.field(default_factory=list)
    hidden_by: Sequence[Entry] = ()
    """The losses of a caller, if its service would have lost the same requests."""
    routes: set[FailedRoute] = dataclasses.field(default_factory=set)
    steps: set[Step] = dataclasses.field(default_factory=set)
    keys: set[str] = dataclasses.field(default_factory=set)
    """The budget keys that limit it, apart from its losses. `count` adds them, unless an audit measures the key."""
    counts: list[BudgetCount] = dataclasses.field(default_factory=list)
    needs_limit: bool = False
    """Whether it is a problem only if one of its keys is judged. Otherwise its check only warns."""
    accept: list[str] = dataclasses.field(default_factory=list)
    """The keys of the settings that accept it."""
    has_failed_step: bool = False
    """Whether the update or the rollback failed, which no budget allows."""
    is_of_workers: bool = False
    """Whether only workers show it, so that it explains no lost request without a common exception."""
    known_changes: Sequence[SchemaChange] | None = None
    """The schema changes that cause it, if its source knows more than the exceptions say."""
    preexisting: str = ""
    """The evidence that the old version has it too."""
    logged_failures: Collection[tuple[str, Failure]] = ()
    """The callers that logged why its requests failed, each with that reason."""

    @property
    def kind(self) -> enum.Enum | CauseCode:
        return self.claim.cause.kind

    @property
    def code(self) -> str:
        return self.claim.code

    @property
    def rank(self) -> Rank:
        return self.claim.rank

    @property
    def traits(self) -> Trait:
        return self.claim.traits

    @property
    def fix(self) -> str:
        return str(self.claim.proof.fix) if self.claim.proof else ""

    @property
    def settings(self) -> Sequence[Fix]:
        return self.claim.proof.settings if self.claim.proof else ()

    def add(self, label: str, *texts: str) -> None:
        self.evidence += [Evidence(label, text) for text in texts if text]

    def count(
        self,
        key: str,
        amount: float = 0,
        *,
        names: Collection[Hashable] = (),
        has_default: bool = True,
        subject: str = "",
    ) -> Harm:
        """Add to the metric that this key limits, and return the harm. A budget can accept a `subject` by name."""
        self.keys.add(key)
        self.counts.append(BudgetCount(key, amount, names, has_default, subject))
        return self

    def subjects(self, key: str) -> list[str]:
        """Return the subjects of one of its keys. "" stands for a count without a name."""
        return list(dict.fromkeys(count.subject for count in self.counts if count.key == key)) or [""]

    def schema_changes(self, changes: Sequence[SchemaChange]) -> list[SchemaChange]:
        """Return the changes that its exceptions name."""
        if self.known_changes is not None:
            return [change for change in changes if structs.replace(change, use=None) in self.known_changes]
        return list(
            dict.fromkeys(change for logged in self.logged for change in changes_named_in(changes, logged.line))
        )


@dataclasses.dataclass(eq=False)
class Draft(Harm):
    """The harms with one cause, and the claim that has won them. It lacks only the ways to accept it."""

    accept_lines: tuple[str, ...] = ()
    """The lines that the verdict offers for the settings."""
    accepted_by: str = ""
    """A narrower way to accept it than its budget keys."""
    when_to_accept: list[Message | str] = dataclasses.field(default_factory=list)
    """Sentences that follow its fix."""
    acceptance: list[Fix] = dataclasses.field(default_factory=list)
    """The lines that follow those of its fix. They replace the line for its budget keys."""
    origin: ErrorOrigin | None = None

    def amend_fix(self, fix: str, settings: Sequence[Fix]) -> None:
        """Adapt its fix to that of another problem. Only the check whose claim has won may do so."""
        if self.claim.proof:
            self.claim = self.claim.proven_by(self.claim.proof.with_fix(fix, settings))
