"""What a run came to: its books, held against the guards and against its budget. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.causes import Finding
from pytest_swarm.analysis.guards import Control, Expectations, unproven, verdict, violations
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.loss_groups import lines_of


@dataclasses.dataclass(kw_only=True, eq=False, repr=False)
class RunResult:
    """What a run comes to, as soon as it has ended. Before that, there is nothing to tell."""

    _ledger: Ledger | None = dataclasses.field(default=None, init=False)
    control: Control = dataclasses.field(default_factory=lambda: Control.of([]))
    """How the control target answered meanwhile."""
    verdicts: list[Verdict] = dataclasses.field(default_factory=list)
    """Each limit of its budget, and what was seen."""
    violations: list[str] = dataclasses.field(default_factory=list)
    """Why the run proves nothing at all."""
    unproven: list[str] = dataclasses.field(default_factory=list)
    """What the run cannot show."""
    gaps: list[str] = dataclasses.field(default_factory=list)
    """Why its count of losses proves nothing about the update, however valid the run is."""
    causes: tuple[Finding, ...] = ()
    """Why requests got lost, and what prevents it."""
    doubt: str = ""
    """What a verdict has to say beside the count, because nothing could tell it."""

    @property
    def has_ended(self) -> bool:
        """Whether the load ran to its end and was balanced."""
        return self._ledger is not None

    @property
    def ledger(self) -> Ledger:
        """The books of the run. Raises RuntimeError while the load still runs."""
        if self._ledger is None:
            raise RuntimeError("the load is still running: read its results after the with block")
        return self._ledger

    @property
    def broken(self) -> list[Verdict]:
        """The limits of its budget that the run did not keep."""
        return [each for each in self.verdicts if not each.is_kept]

    @property
    def update_seconds(self) -> float:
        """For how long any operation went on during the load, faults not counted."""
        return self.ledger.operations_seconds

    @property
    def verdict(self) -> str:
        """What the run proves, in one line, or why it proves nothing."""
        return verdict(self.ledger, self.violations, self.gaps, self.doubt)

    def explain(self) -> str:
        """The balance, what it cannot show, what has changed for clients, and how requests got lost."""
        notes = [each for each in self.unproven if each not in self.verdict]
        lines = [self.verdict, self.ledger.sum_line(), *notes, str(self.control)]
        lines += [*map(str, self.causes), *self.ledger.change_lines()]
        lines += lines_of(self.ledger.losses, self.ledger.began, with_stories=True)
        return "\n".join(lines)


def conclude(run: RunResult, ledger: Ledger, expected: Expectations, budget: Budget, notes: Iterable[str] = ()) -> None:
    """Hold the books of a run against what was expected and may be lost. `notes` say what else they cannot show."""
    run.control = expected.account.control
    run.verdicts = budget.judge(ledger)
    run.violations = violations(ledger, expected)
    run.unproven = [*unproven(ledger, expected), *notes, *ledger.caveats]
    run._ledger = ledger
