"""Polls the tables of one database, and reports their new rows as jobs. A row that comes and goes unseen is missed."""

from __future__ import annotations

import select
import sys
import time
from collections.abc import Mapping
from typing import Any

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import MAX_JOBS
from pytest_swarm.checks.release.observers.jobs.brokers.probe.serving import serve
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_collections import MongoSource
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import TableRows
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_sources import RowSource, ServerSource, SqliteSource

_FILE_SECONDS = 0.005
_SERVER_SECONDS = 0.03
_RETRY_SECONDS = 1.0
_IDLE_FACTOR = 3
"""The pause after a reading is at least this many times its duration, which limits the load on the database."""
_COUNTING_SECONDS = 0.25
_COUNTING_FACTOR = 20
"""Only the claims on a queue are brief. Rows that stay can be counted later."""
_STALE_SECONDS = 5.0


class Poller:
    def __init__(self, plan: Mapping[str, Any]) -> None:
        self._plan = plan["source"]
        self._source: RowSource | None = None
        self._tables: dict[str, TableRows] = {}
        self._followed: list[str] | None = None
        self._queues: list[str] = []
        self._may_have_queue = False
        self._is_paused: bool | None = None
        """Whether the workers are paused; None before their first pause."""
        self._numbers = iter(range(1, MAX_JOBS + 1))
        self._read_at = 0.0
        self._pause = 0.0
        self._error = "it was being written at each attempt"

    def follow_until_input(self) -> None:
        while not select.select([sys.stdin], [], [], self._pause)[0]:
            self._poll()

    def report(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Return the jobs of the queues, and each table's activity.

        A request may say that the workers are `paused` from now on, or end the search with the tables to `follow`
        and the `queues` among them. Its `source` replaces the previous one: a container or a column may be new.
        """
        if "source" in request:
            self._reset(keeps_client=request["source"] == self._plan)
            self._plan = request["source"]
        if "follow" in request:
            self._followed = request["follow"]
            self._queues = request["queues"]
            self._may_have_queue = bool(self._queues)
            self._tables = {name: self._tables[name] for name in request["follow"]}
            for table in self._tables.values():
                table.end_control()
        self._poll()
        if "paused" in request:
            self._may_have_queue = True
            self._pause = 0.0
            self._is_paused = request["paused"]
            for table in self._tables.values():
                table.note_pause(is_paused=request["paused"])
        return {
            "jobs": [job for name in self._queues for job in self._tables[name].jobs()],
            "tables": {name: table.activity() for name, table in self._tables.items()},
            "is_full": any(table.is_full for table in self._tables.values()),
            "unread": self._error if time.time() - self._read_at > _STALE_SECONDS else "",
        }

    def _poll(self) -> None:
        is_file = "path" in self._plan
        try:
            if self._source is None:
                self._source = _source_of(self._plan)
            began = time.time()  # loading MongoDB's driver can take longer than a reading stays fresh
            readings = self._source.read(self._followed)
        except OSError as error:  # the database may be restarting
            self._error = str(error)
            self._pause = _RETRY_SECONDS
            self._reset(keeps_client=False)
            return
        now = time.time()
        shortest = _FILE_SECONDS if is_file else _SERVER_SECONDS
        self._pause = min(max(shortest, _IDLE_FACTOR * (now - began)), _RETRY_SECONDS)
        if not self._may_have_queue:
            self._pause = min(max(_COUNTING_SECONDS, _COUNTING_FACTOR * (now - began)), _STALE_SECONDS)
        if readings is None:
            return
        for name, reading in readings.items():
            if name in self._tables:
                self._tables[name].add(reading, self._read_at, now)
            else:
                self._tables[name] = TableRows(name, reading, self._numbers)
                if self._is_paused is not None:  # a collection begins with its first document
                    self._tables[name].note_pause(is_paused=self._is_paused)
        self._read_at = began

    def _reset(self, *, keeps_client: bool) -> None:
        if keeps_client and isinstance(self._source, ServerSource):
            self._source.forget_tables()
        elif self._source is not None:
            self._source.close()
            self._source = None
        # The next reading has every table that still exists.
        for table in self._tables.values():
            table.lose_sight()


def _source_of(plan: Mapping[str, Any]) -> RowSource:
    if "path" in plan:
        return SqliteSource(plan["path"])
    return ServerSource(plan) if "command" in plan else MongoSource(plan)


def main() -> None:
    serve(Poller)
