"""Finds the tables that gain rows in the sweeps of the old version, but not in those of the new one."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.measure.stack_watch import SchemaWatch


class TableGrowth:
    """Call `begin` before a state's sweep, and `end` when its jobs have run."""

    def __init__(self, schemas: SchemaWatch | None) -> None:
        self._schemas = schemas
        self._counts: Mapping[str, int] = {}
        self._growing: Mapping[str, int] = {}
        """With their rows after the sweeps of the old version."""
        self.stopped: tuple[str, ...] = ()

    def begin(self) -> None:
        self._counts = self._count()

    def end(self, state: State) -> None:
        counts = self._count()
        growth = {table: counts[table] - before for table, before in self._counts.items() if table in counts}
        if state is State.OLD:
            self._growing = {table: counts[table] for table, rows in growth.items() if rows > 0}
        else:
            still = [table for table in self._growing if growth.get(table) == 0]
            # A table that has shrunk since is a queue, whose rows come and go.
            self.stopped = tuple(table for table in still if counts[table] >= self._growing[table])

    def _count(self) -> Mapping[str, int]:
        return self._schemas.row_counts() if self._schemas else {}
