"""The interface through which each check contributes to a verdict. Pure."""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple, Protocol

from pytest_swarm.analysis.findings import FindingKind
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.claims import Claim, Consequence, Draft, Harm
from pytest_swarm.verdict.counts import BudgetCount
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.sections import ReportSection


class Topic(enum.IntEnum):
    """The order of the explainers, and so of their lines.

    Of equally strong claims, the judge takes the first, so the checks that know most about causes come first.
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


class Support(enum.Enum):
    """What a check knows of a step of a release, apart from its harms. `verdict/safety.py` weighs these."""

    TESTED = enum.auto()
    UNTESTED = enum.auto()  # whatever the other checks have tested
    INCOMPLETE = enum.auto()  # a part of the step was not tested
    SUSPECT = enum.auto()  # a failure only warns
    UNPROVEN = enum.auto()  # the evidence is too weak to call the step safe
    ACCEPTED = enum.auto()  # the settings accept a failure
    ACCEPTED_AS_FAILING = enum.auto()  # they accept that the whole step fails, so its gaps do not matter
    DOWNTIME_ACCEPTED = enum.auto()


StepSupport = tuple[Step, Support]


class Section(enum.Enum):
    """The parts of a verdict's conclusion."""

    SUBJECT = enum.auto()  # what was changed; only the first is shown
    COVERAGE = enum.auto()  # a sentence on what was tested; only the first is shown
    CODE = enum.auto()  # a sentence on which code ran; only the first is shown
    FACT = enum.auto()
    ACCEPTANCE = enum.auto()
    WARNING = enum.auto()  # what may harm users, but does not fail the run
    NOTE = enum.auto()  # what the run did not test
    CLOSING_NOTE = enum.auto()  # a limit that most runs have, such as the size of the sample

    def __call__(self, text: str) -> Remark:
        return Remark(self, text, brief=text)

    def routine(self, text: str, *, untested: str | None = None, brief: str | None = None) -> Remark:
        """Return a line that most runs have, so that pytest shows it whole only with -v."""
        return Remark(self, text, brief, untested)


class Remark(NamedTuple):
    section: Section
    text: str
    brief: str | None
    """What remains of it in pytest's output without -v."""
    untested: str | None = None
    """A few words for that output's line "not tested"."""


class Explainer:
    """Explains one check. A subclass overrides the methods to which it contributes. Empty lines are left out.

    Only its counts, and those of its harms, can change the run's status. The budget is applied to them, so they must
    not depend on the run's verdicts, findings or status.
    """

    topic = Topic.SERVICES
    is_of_release = False
    """Whether it makes the run a release, whose verdict says how safe each step is."""
    warning_kinds: Collection[FindingKind] = ()
    """The check's notes that need the user's attention, and are shown as warnings."""

    def applies_to(self, run: Measured) -> bool:
        return True

    def counts(self, run: ExplainedRun) -> Iterable[BudgetCount]:
        """Return the keys that this check has `measured`, and what it counts that belongs to no harm."""
        return ()

    def harms(self, run: ExplainedRun) -> Iterable[Harm]:
        """Return what this check saw fail, each with its own claim and counts."""
        return ()

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterable[Claim | Consequence]:
        """Return what this check knows about the harms of all checks. It must not change them."""
        return ()

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        """Add evidence, and the ways to accept them, to the judged problems. It may adapt only its own check's fix."""

    def summary(self, run: ExplainedRun, titles: Sequence[str], dialect: Dialect) -> str:
        """Return the verdict in one line, if the number of lost requests is not the run's result."""
        return ""

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterable[StepSupport]:
        """Return what this check has left untested, suspect or accepted in each step, and the steps it has tested."""
        return ()

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterable[Remark]:
        """Return this check's lines of the conclusion. Each section keeps their order."""
        return ()

    def sections(self, run: ExplainedRun) -> Iterable[ReportSection]:
        """Return what the reports show of this check, beyond the verdict."""
        return ()
