"""Finds the tables that stop gaining rows in a release, and turns those that lost rows into evidence for causes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from pytest_swarm.analysis.audits.release.observations import (
    EMPTIED,
    LOST,
    Aspect,
    Example,
    Row,
    Subject,
    Weight,
    failure,
)
from pytest_swarm.analysis.audits.release.schema import VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import STILL

_STATE_AFTER = {State.MIGRATION: State.MIGRATED, State.UPDATE: State.NEW, State.ROLLBACK: State.ROLLED_BACK}


def row_of(vanished: VanishedRows) -> Row:
    """Return the row of a table that the schema check has reported, in the state after its step."""
    is_emptied = vanished.after >= vanished.before or 2 * vanished.after <= vanished.before
    example = Example(f"lost rows during the {vanished.step}")
    subject = Subject(Aspect.TABLE, vanished.table)
    return failure(_STATE_AFTER[vanished.step], subject, EMPTIED if is_emptied else LOST, example, Weight.HINT)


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
