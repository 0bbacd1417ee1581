"""Watches the databases of one service during a migration: rewritten tables, and waits for locks."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from concurrent import futures

from msgspec import structs

from pytest_swarm.analysis.audits.release.schema import LockWait, RewrittenTable
from pytest_swarm.analysis.metrics import LOCK_SECONDS
from pytest_swarm.checks.schema.locks import MIN_WAIT_SECONDS, BlockedQuery
from pytest_swarm.checks.schema.probes import DatabaseProbe
from pytest_swarm.checks.schema.row_counts import Counts, retyped_tables, rewritten_tables
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.background import in_background, raise_if_failed
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import waiting_for
from pytest_swarm.stack.database.container_access import is_gone, read_errors

QUERY_SECONDS = 45.0
"""The longest time that a migration is delayed, so that it starts just after a long query does."""
_LONG_QUERY_SECONDS = 5.0
_POLL_SECONDS = 1.0
_RECOUNT_SECONDS = 0.5


class MigrationWatch:
    """Watches one service's databases. The methods are in call order, and reads raise what `read_errors` lists."""

    def __init__(self, service: str, probe: DatabaseProbe) -> None:
        self._service = service
        self._probe = probe
        self._before: list[Counts] = []
        self._innodb_ids: Mapping[str, int] = {}
        self.locks: list[LockWait] = []
        self.rewritten: list[RewrittenTable] = []
        self.gaps: list[str] = []
        """What could not be checked, and why."""

    def await_long_query(self) -> None:
        """If a long query is running, wait for its next run, so that finding a lock queue does not depend on luck.

        The check sends no long query itself: that would fail every ALTER TABLE without a lock timeout, even in a stack
        without slow queries.
        """
        deadline = time.monotonic() + QUERY_SECONDS
        long = next((query for query in self._probe.queries() if query.seconds < QUERY_SECONDS), None)
        if long is None or long.seconds < _LONG_QUERY_SECONDS:
            return
        ages = [longest := long.seconds]
        with waiting_for(f"a long query in {self._service} to run again, up to {QUERY_SECONDS:.0f} s"):
            while time.monotonic() < deadline:
                time.sleep(_POLL_SECONDS)
                ages = [query.seconds for query in self._probe.queries() if query.statement == long.statement]
                longest = max([longest, *ages])
                is_harmless = not ages and longest < LOCK_SECONDS
                if is_harmless or any(age < _LONG_QUERY_SECONDS for age in ages):
                    return
        if not ages:
            self.gaps.append(f"it may queue behind a query of {longest:.0f} s that did not run again: {long.statement}")

    def count_before(self, earlier: Counts | None = None) -> list[Counts]:
        """Return the new readings. Without an `earlier` one, two show what changes without the migration."""
        first = []
        if earlier is None:
            first = [earlier := self._probe.counts()]
            time.sleep(_RECOUNT_SECONDS)
        self._before = [earlier, self._probe.counts()]
        self._innodb_ids = self._probe.innodb_ids()
        return [*first, self._before[-1]]

    @contextlib.contextmanager
    def sampling_locks(self, find_probe: Callable[[], DatabaseProbe | None]) -> Iterator[None]:
        """Sample lock waits during the block. `find_probe` returns the current container's probe, or None."""
        has_ended = threading.Event()
        polling = in_background(lambda: self._poll(has_ended, find_probe), "locks")
        try:
            yield
        finally:
            has_ended.set()
            futures.wait([polling], _POLL_SECONDS)
        raise_if_failed(polling)

    def count_after(self, probe: DatabaseProbe) -> Counts:
        """Return a reading. This needs a new probe, because an update may have replaced the container."""
        after = probe.counts()
        self.rewritten = [*rewritten_tables(self._service, self._before, after), *self._copied(probe, after)]
        counts = [*self._before[-1].items(), *after.items()]
        if unread := {table for (_, table), count in counts if count.rows is None}:
            self.gaps.append(
                f"the rows of {first_and_more(unread)} were not counted: locked, or hidden from the account"
            )
        return after

    def _copied(self, probe: DatabaseProbe, after: Counts) -> list[RewrittenTable]:
        """Return the tables that InnoDB has copied to change a type. A copy has a new identifier."""
        retyped = list(retyped_tables(self._before[-1], after))
        ids = probe.innodb_ids() if retyped else {}
        copied = []
        for database, table in retyped:
            name = f"{database}/{table}"
            if name not in ids or name not in self._innodb_ids:
                self.gaps.append(f"it may have copied the table {table}, which only an account with PROCESS can see")
            elif ids[name] != self._innodb_ids[name]:
                copied.append(RewrittenTable(service=self._service, database=database, table=table))
        return copied

    def _poll(self, has_ended: threading.Event, find_probe: Callable[[], DatabaseProbe | None]) -> None:
        began = previous = clock.now()
        while not has_ended.wait(_POLL_SECONDS):
            try:
                waits = self._probe.waits(clock.now() - began + _POLL_SECONDS)
            except read_errors() as error:
                if is_gone(error):
                    # The release replaces this container, and a database that is down has no locks.
                    self._probe = find_probe() or self._probe
                    previous = clock.now()
                # A shorter gap cannot hide a lock that matters.
                if clock.now() - previous > LOCK_SECONDS:
                    self.gaps.append(f"its locks were not read: {one_line(error)}")
                    return
                continue
            now = clock.now()
            if longest := max(waits, default=None):
                # A statement may have worked for long before it began to wait.
                self._add(longest, max(now - longest.seconds, previous - MIN_WAIT_SECONDS), now)
            previous = now

    def _add(self, wait: BlockedQuery, started: float, finished: float) -> None:
        """Record a wait. A continuous period keeps its first statement, which most likely took the lock."""
        if self.locks and started <= self.locks[-1].finished:
            self.locks[-1] = structs.replace(self.locks[-1], finished=finished)
        else:
            self.locks.append(LockWait(self._service, started, finished, wait.table, wait.statement, wait.behind))


def first_and_more(tables: Collection[str]) -> str:
    return min(tables) + (f" and {len(tables) - 1} more" if len(tables) > 1 else "")
