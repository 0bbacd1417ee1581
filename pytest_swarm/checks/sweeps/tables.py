"""Finds the tables of a stack that lose rows during the release, or stop gaining any."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from pytest_swarm.analysis.audits.release.observations import LOST, Aspect, Example, Row, Subject, Weight, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import STILL

_MIN_LOST_ROWS = 5
"""The smallest loss of rows that counts. A queue, or a table from which tasks delete, varies by a few rows."""


class TableGrowth:
    """Compares row counts with the control's. Call `begin` before a state's sweep, and `end` after its jobs."""

    def __init__(self, count_rows: Callable[[], Mapping[str, int]]) -> None:
        self._count_rows = count_rows
        self._counts: Mapping[str, int] = {}
        self.control: Mapping[str, tuple[int, int]] = {}
        """The rows of each table before and after a sweep of the old version."""

    def begin(self) -> None:
        self._counts = self._count_rows()

    def end(self, state: State) -> list[Row]:
        counts = self._count_rows()
        sizes = {table: (before, counts[table]) for table, before in self._counts.items() if table in counts}
        if state is State.OLD:
            self.control = sizes
            return []
        return [row for table in sizes if table in self.control for row in self._compare(state, table, *sizes[table])]

    def _compare(self, state: State, table: str, before: int, after: int) -> Iterator[Row]:
        subject = Subject(Aspect.TABLE, table)
        old_before, old_after = self.control[table]
        shrinks_anyway = old_after < old_before or after < before
        if before <= old_before - _MIN_LOST_ROWS and not shrinks_anyway:
            yield failure(state, subject, LOST, Example(f"went from {old_after} rows to {before}"), Weight.HINT)
        # A table that has shrunk since is a queue, whose rows come and go.
        elif old_before < old_after <= before == after:
            yield failure(state, subject, STILL, Example("gains no rows"), Weight.HINT)
        else:
            yield Row(state, subject, attempts=1)
