"""The interface through which each check contributes to a verdict. Pure."""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple, Protocol

from pytest_swarm.analysis.findings import FindingKind
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.drafts import Draft
from pytest_swarm.verdict.model import Problem, Safety, Step
from pytest_swarm.verdict.outcome import Measured


class Topic(enum.IntEnum):
    """The order of the explainers, and so of their lines.

    Drafts with one cause keep the title of the first, so the checks that know most about causes come first.
    """

    VERSIONS = enum.auto()
    REQUESTS = enum.auto()
    SERVICES = enum.auto()
    TASKS = enum.auto()
    DATABASES = enum.auto()
    RESPONSES = enum.auto()
    CHANGE = enum.auto()


class ExplainedRun(Measured, Protocol):
    @property
    def explainers(self) -> Sequence[Explainer]:
        """The explainers that apply to this run, by topic."""


class Routine(NamedTuple):
    """A line that most runs have, and what remains of it in pytest's output without -v."""

    line: str
    untested: tuple[str, ...] = ()
    """A few words each, for the line "not tested"."""
    short: str = ""


class Explainer:
    """Explains one check. A subclass overrides the methods to which it contributes. Empty lines are left out.

    It only explains: the budget, the findings and the outcome of the change decide the run's status.
    """

    topic = Topic.SERVICES
    warning_kinds: Collection[FindingKind] = ()
    """The check's notes that need the user's attention, and are shown as warnings."""

    def applies_to(self, run: Measured) -> bool:
        return True

    def symptoms(self, run: ExplainedRun) -> Iterable[Draft]:
        """Return what failed. The symptoms of all checks are then merged by cause."""
        return ()

    def diagnose(self, run: ExplainedRun, drafts: list[Draft]) -> list[Draft]:
        """Return the merged drafts, with the causes and the further problems that this check knows."""
        return drafts

    def complete(self, run: ExplainedRun, drafts: list[Draft], dialect: Dialect) -> list[Draft]:
        """Return all drafts, which now include the run's doubts and broken limits, with any last details."""
        return drafts

    def summary(self, run: ExplainedRun, titles: Sequence[str], dialect: Dialect) -> str:
        """Return the verdict in one line, if the number of lost requests is not the run's result."""
        return ""

    def subject(self, run: ExplainedRun) -> str:
        """Return what was changed. The first explainer with a subject names it."""
        return ""

    def coverage(self, run: ExplainedRun) -> str:
        """Return a sentence on what was tested. The first explainer with one states it."""
        return ""

    def safety(self, run: ExplainedRun, problems: Sequence[Problem]) -> Mapping[Step, Safety]:
        return {}

    def facts(self, run: ExplainedRun) -> Iterable[str]:
        return ()

    def acceptance(self, run: ExplainedRun) -> Iterable[str]:
        return ()

    def warnings(self, run: ExplainedRun, dialect: Dialect) -> Iterable[str]:
        """Return what may harm users, but does not fail the run."""
        return ()

    def notes(self, run: ExplainedRun, dialect: Dialect) -> Iterable[str]:
        """Return what the run did not test."""
        return ()

    def closing_notes(self, run: ExplainedRun, dialect: Dialect) -> Iterable[str]:
        """Return the limits that most runs have, such as the size of the sample."""
        return ()

    def routine(self, run: ExplainedRun, dialect: Dialect) -> Iterable[Routine]:
        """Return which of this check's facts, warnings and notes are routine. All others are always printed."""
        return ()
