"""Finds the tables that stop gaining rows in a release, and turns those that lost rows into evidence for causes."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping

from msgspec.structs import replace

from pytest_swarm.analysis.audits.collection import Audits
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
from pytest_swarm.analysis.audits.release.schema import SchemaAudit, VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import STILL, SweepAudit
from pytest_swarm.checks.release.observers.jobs.background import BackgroundWork
from pytest_swarm.checks.release.observers.observer import ObservedStack, SweepObserver
from pytest_swarm.checks.release.stages.swarm.site import Scene

_STATE_AFTER = {State.MIGRATION: State.MIGRATED, State.UPDATE: State.NEW, State.ROLLBACK: State.ROLLED_BACK}
_RUNS = 4
"""A table must stay still for so many runs of the tasks, because a random branch may have written to it."""


class TablesObserver(SweepObserver):
    def __init__(self, stack: ObservedStack) -> None:
        super().__init__(stack)
        self.growth = TableGrowth(stack.schema.row_counts)
        self._stranded: set[Subject] = set()
        self._rows: list[Row] = []

    @contextlib.contextmanager
    def during(self, scene: Scene) -> Iterator[None]:
        is_compared = scene.state in (State.OLD, State.NEW)
        if is_compared:
            self._rows = []
            self.growth.begin()
        yield
        if is_compared and not self._stack.why_untested(scene.state):
            self._stack.table.extend(self._observe(scene.state))

    def needs_more(self, state: State, since: float, runs: int) -> bool:
        return state is State.NEW and runs < _RUNS and any(row.failures for row in self._observe(state))

    def _observe(self, state: State) -> list[Row]:
        """Once all tables have grown, they need no further reading."""
        if not self._rows or any(row.failures for row in self._rows):
            rows = self.growth.end(state)
            # Where rows come and go, as in a cart, two equal counts are chance.
            queues = self._stack.observer(BackgroundWork).brokers.tables.names
            left_out = self._stack.schema.tables_with_turnover().union(queues)
            self._rows = [row for row in rows if row.subject.name not in left_out]
        return self._rows

    def last_rows(self, others: Audits) -> Iterator[Row]:
        schema = others.schema or SchemaAudit()
        self._stranded = {Subject(Aspect.TABLE, rows.table) for rows in schema.stranded_rows}
        return map(_row_of, schema.deleted_rows)

    def amend(self, audit: SweepAudit) -> SweepAudit:
        # The problem of stranded rows says more than that their table has stopped growing.
        return replace(audit, suspects=tuple(cell for cell in audit.suspects if cell.subject not in self._stranded))


def _row_of(vanished: VanishedRows) -> Row:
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
