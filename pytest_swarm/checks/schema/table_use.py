"""Samples a database's statistics during a period, to learn which of its tables were read and written."""

from __future__ import annotations

import threading
import time
from collections.abc import Collection
from concurrent.futures import Future

from pytest_swarm.analysis.audits.release.schema import TableUse
from pytest_swarm.checks.schema import statistics
from pytest_swarm.runtime.background import in_background
from pytest_swarm.stack.database.container_access import read_errors
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.servers import DatabaseServer

_POLL_SECONDS = 0.5
_MAX_POLLS = 24  # longer than PostgreSQL delays the counts of an idle connection


class UseCounter:
    """Counts the use of `tables` from `start` to `stop`. Their use is unknown if the server cannot be read."""

    def __init__(
        self, server: DatabaseServer, database: str, tables: Collection[str], confidential: Collection[str]
    ) -> None:
        self._server = server
        self._database = database
        self.tables = tables
        self._confidential = confidential
        self._during: list[statistics.UseSample] = []
        self._later: list[statistics.UseSample] = []
        self._problem = "the database did not respond in time"
        self._ended = 0.0
        self._is_counted = False
        self._stopping = threading.Event()
        self._settling = threading.Event()
        self._polling: Future[None] | None = None

    def start(self) -> None:
        if self._add(self._during, f"{statistics.MYSQL_START}; {statistics.MYSQL_SAMPLE}"):
            self._polling = in_background(self._poll_during, "table-use")

    def stop(self, *, may_wait: bool) -> None:
        """Without a wait, a use may stay unknown, but a table that was not used is still found."""
        self._stopping.set()
        if self._polling is None:
            return
        self._polling.result()
        if not self._add(self._during, statistics.MYSQL_LAST_SAMPLE):
            return
        self._ended = self._during[-1].time
        if may_wait and self._is_waiting():
            # No other client starts until this returns, and busy connections publish their counts meanwhile.
            time.sleep(statistics.PUBLISH_SECONDS)
            self._add(self._during)
        self._is_counted = True
        self._polling = in_background(self._poll_later, "table-use")

    def settle(self) -> None:
        """Take a last sample, for counts that were published late."""
        self._settling.set()
        if self._is_counted and self._polling is not None:
            self._polling.result()

    def use_of(self, table: str) -> TableUse:
        if not self._is_counted:
            return TableUse(reason=self._problem)
        if self._server.dialect == POSTGRES and table not in self._during[0].tables:
            return TableUse(reason="PostgreSQL has no statistics for it")
        return statistics.use_of(table, self._during, self._ended, list(self._later))

    def _is_waiting(self) -> bool:
        """Whether counts that are still unpublished can change the result."""
        uses = {table: statistics.use_of(table, self._during, self._ended) for table in self.tables}
        is_open = not all(use.read and use.written and self._has_inserts(table) for table, use in uses.items())
        return is_open and statistics.first_complete([*self._during, *self._later], self._ended) is None

    def _has_inserts(self, table: str) -> bool:
        return len({sample.tables.get(table, statistics.TableCounts()).inserts for sample in self._during}) > 1

    def _poll_during(self) -> None:
        """Sample repeatedly, to separate late counts from before the period from the period's own counts."""
        for _ in range(_MAX_POLLS):
            if not statistics.stale_connections(self._during) or self._stopping.wait(_POLL_SECONDS):
                return
            self._add(self._during)

    def _poll_later(self) -> None:
        for _ in range(_MAX_POLLS):
            if not self._is_waiting():
                return
            is_last = self._settling.wait(_POLL_SECONDS * 2)
            if not self._add(self._later) or is_last:
                return

    def _add(self, samples: list[statistics.UseSample], mysql_query: str = statistics.MYSQL_SAMPLE) -> bool:
        query = statistics.POSTGRES_SAMPLE if self._server.dialect == POSTGRES else mysql_query
        try:
            samples.append(statistics.sample_of(self._server.query(query, self._database), self._database))
        except read_errors() as error:
            self._problem = f"its statistics could not be read: {self._server.explain(error, self._confidential)}"
            return False
        return True
