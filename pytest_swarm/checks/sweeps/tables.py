"""Finds the tables of a stack that stop gaining rows in the release."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Row, Subject, Weight, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import STILL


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
        # A table that has shrunk since is a queue, whose rows come and go.
        if old_before < old_after <= before == after:
            yield failure(state, subject, STILL, Example("gains no rows"), Weight.HINT)
        else:
            yield Row(state, subject, attempts=1)
