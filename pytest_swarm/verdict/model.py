"""The verdict of a run as data, from which the terminal and all reports show it. Pure."""

from __future__ import annotations

import enum
from typing import Annotated

from msgspec import UNSET, Meta, Struct, UnsetType

from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.runtime.messages import counted


class Word(enum.StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    UNPROVEN = "unproven"
    INVALID = "invalid"
    INTERRUPTED = "interrupted"


class Safety(enum.StrEnum):
    SAFE = "safe"
    UNSAFE = "unsafe"
    ACCEPTED = "risk accepted"
    DOWNTIME_ACCEPTED = "downtime accepted"
    WITHIN_BUDGET = "within budget"
    UNPROVEN = "unproven"
    SUSPECT = "suspect"
    PARTLY_TESTED = "partly tested"
    NOT_TESTED = "not tested"


class Step(enum.StrEnum):
    ROLLOUT = "rollout"
    ROLLBACK = "rollback"


class _VerdictPart(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    pass


class Evidence(Struct, frozen=True, forbid_unknown_fields=True):
    """One observation that shows a problem."""

    label: Annotated[str, Meta(description="Such as `fails`, `when`, `test`, `log` or `lost`.")]
    text: str


class ErrorOrigin(_VerdictPart, frozen=True, kw_only=True):
    """The frame of the project in the traceback of a problem: the innermost changed one, or else the innermost one."""

    path: str
    line: int
    is_changed: bool = False
    is_old: Annotated[bool, Meta(description="Whether the line is that of the old version.")] = False
    hunk: Annotated[tuple[str, ...], Meta(description="The diff around a changed line, with its literals masked.")] = ()

    def __str__(self) -> str:
        what = "which this release changes" if self.is_changed else "the project's innermost frame"
        return f"{self.path}:{self.line}{' of the old version' * self.is_old}, {what}"


class Problem(_VerdictPart, frozen=True, kw_only=True):
    """The lost requests, failed routes and tests, exceptions, crashes and schema changes that have one cause."""

    code: Annotated[str, Meta(description="A stable identifier, such as `migration` or `stopped-in-flight`.")]
    title: str
    lost: Annotated[int, Meta(description="A lost request belongs to one problem, unless it is accepted.")] = 0
    evidence: tuple[Evidence, ...] = ()
    fix: str = ""
    config: Annotated[str, Meta(description="Lines for the Compose file or the proxy that belong to the fix.")] = ""
    fixes: Annotated[tuple[Fix, ...], Meta(description="The same as data.")] = ()
    accept: Annotated[tuple[str, ...], Meta(description="Lines for the settings that accept it, given a reason.")] = ()
    accepted_by: Annotated[str, Meta(description="The marker or option that accepts it, if a default fails it.")] = ""
    affects: tuple[Step, ...] = ()
    is_allowed: Annotated[bool, Meta(description="Whether the run's budget allows it.")] = False
    already_in: Annotated[
        str, Meta(description="The name of a release's old version, if that is known to have the problem too.")
    ] = ""
    origin: ErrorOrigin | UnsetType = UNSET

    @property
    def heading(self) -> str:
        lost = f" ({counted(self.lost, 'request')} lost)" if self.lost else ""
        origin = f"; already in {self.already_in}" if self.already_in else ""
        return f"{self.title}{lost}{origin}"

    @property
    def fails_a_step(self) -> bool:
        return bool(self.affects) and not self.is_allowed

    def first_and_other_evidence(self) -> tuple[list[Evidence], list[Evidence]]:
        """Split off the first evidence of each label."""
        labels = [evidence.label for evidence in self.evidence]
        first = [evidence for index, evidence in enumerate(self.evidence) if labels.index(evidence.label) == index]
        return first, [evidence for evidence in self.evidence if evidence not in first]


class Conclusion(_VerdictPart, frozen=True, kw_only=True):
    """The parts of the verdict around its problems."""

    result: Word
    subject: Annotated[str, Meta(description="The versions and a release's orchestrator, or a URL and command.")] = ""
    safety: Annotated[dict[Step, Safety], Meta(description="Empty unless the change was a release.")] = {}
    totals: Annotated[str, Meta(description="How many requests were lost, and what was tested.")] = ""
    changed_code: Annotated[str, Meta(description="Which of the changed functions ran.")] | UnsetType = UNSET
    override: Annotated[str, Meta(description="How to try the Compose file with the fixes, and its path.")] = ""
    facts: Annotated[tuple[str, ...], Meta(description="Durations, latencies and other measurements.")] = ()
    acceptance: Annotated[tuple[str, ...], Meta(description="What the settings accepted, and unused entries.")] = ()
    warnings: Annotated[tuple[str, ...], Meta(description="What may harm users, but does not fail the run.")] = ()
    notes: Annotated[tuple[str, ...], Meta(description="What the run did not test, the most important first.")] = ()
    commits: Annotated[tuple[str, ...], Meta(description="A line for each version, if the old one is a git ref.")] = ()
    override_name: Annotated[str, Meta(description="The name of the Compose file with the fixes.")] = ""
    override_text: Annotated[str, Meta(description="The content of that file.")] = ""
