"""The result of a run: a table row, and a description of any violations."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from tabulate import tabulate

from tests.consistency.checker import Finding
from tests.consistency.history import Operation, Outcome, tally


@dataclass(slots=True)
class Report:
    """The result of one run."""

    seed: int
    history: Sequence[Operation]
    faults: Sequence[str]
    findings: Sequence[Finding]
    others: list[str] = field(default_factory=list)
    """Other problems, such as two leaders in a term, or an object that could not be read at the end."""

    @property
    def is_valid(self) -> bool:
        return not self.findings and not self.others

    @property
    def verdict(self) -> str:
        """The number of findings of each kind, or "valid" if there are none."""
        kinds = [str(finding.verdict) for finding in self.findings] + self.others
        return ", ".join(f"{kinds.count(kind)} x {kind}" for kind in sorted(set(kinds))) or "valid"

    def explain(self) -> str:
        """Describe all violations, together with the run's faults."""
        lines = [f"seed {self.seed}: {self.verdict}", *self.faults, *map(str, self.findings), *self.others]
        return "\n".join(lines)

    def row(self) -> dict[str, Any]:
        """The run's table row."""
        counts = tally(self.history)
        return {
            "seed": self.seed,
            "operations": len(self.history),
            **{str(outcome): counts[outcome] for outcome in Outcome},
            "faults": len(self.faults),
            "verdict": self.verdict,
        }


def table(reports: Iterable[Report]) -> str:
    """Format one row per run."""
    return tabulate([report.row() for report in reports], headers="keys")
