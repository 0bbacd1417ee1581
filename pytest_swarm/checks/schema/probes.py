"""Reads the row counts and the lock waits of a service's databases. All methods raise what `read_errors` lists."""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from typing import Any, Protocol

from pytest_swarm.checks.schema import locks, row_counts
from pytest_swarm.stack.database import catalog, sqlite_files
from pytest_swarm.stack.database.container_access import Container, Unreadable
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.servers import DatabaseServer
from pytest_swarm.stack.database.sqlite_catalog import rows_in

# SQLite's writer locks one byte of the file, or of the index of its write-ahead log. F_GETLK takes no lock itself,
# and reports process 0 for a holder in another container. Each program prints the files with such a holder.
_PERL = """
for $path (@ARGV) { for (["", 0x40000001], ["-shm", 120]) {
  open(my $file, "<", $path . $$_[0]) or next;
  $lock = pack("ssx4qqix4", 0, 0, $$_[1], 1, 0);
  fcntl($file, 5, $lock) or die;
  @found = unpack("ssx4qqi", $lock);
  print "$path\\n" if $found[0] == 1 && $found[4] <= 0 } }
"""
_PYTHON = """
import fcntl, os, struct, sys
for path in sys.argv[1:]:
    for name, byte in (path, 0x40000001), (path + "-shm", 120):
        if os.path.exists(name):
            lock = fcntl.fcntl(os.open(name, os.O_RDONLY), fcntl.F_GETLK, struct.pack("hhqqi4x", 0, 0, byte, 1, 0))
            kind, *_, process = struct.unpack("hhqqi4x", lock)
            if kind == fcntl.F_WRLCK and process <= 0:
                print(path)
"""


class DatabaseProbe(Protocol):
    def counts(self) -> row_counts.Counts: ...

    def queries(self) -> list[locks.ServerSession]:
        """Return the running queries, the oldest first."""

    def waits(self, elapsed: float) -> list[locks.BlockedQuery]:
        """Return the waits for a migration that began `elapsed` seconds ago."""


class ServerProbe:
    """Reads a PostgreSQL or MySQL server, and masks the secrets in its statements and errors."""

    def __init__(self, server: DatabaseServer, databases: Collection[str], confidential: Collection[str]) -> None:
        self._server = server
        self._databases = databases
        self._confidential = confidential
        self._queries: tuple[str, ...] = locks.SESSIONS[server.dialect]

    def counts(self) -> row_counts.Counts:
        if self._server.dialect == POSTGRES:
            rows = (row for database in self._databases for row in self._rows(row_counts.POSTGRES_COUNTS, database))
            return row_counts.counts_of(rows)
        tables = catalog.checked(self._rows(row_counts.MYSQL_TABLES), list[tuple[str, str, Any]])
        counts = [row for query in row_counts.mysql_counts(tables) for row in self._rows(query)]
        return row_counts.counts_of((*table, *count) for table, count in zip(tables, counts, strict=True))

    def queries(self) -> list[locks.ServerSession]:
        running = locks.running_queries(self._sessions())
        return [query._replace(statement=self._mask(query.statement)) for query in running]

    def waits(self, elapsed: float) -> list[locks.BlockedQuery]:
        found = locks.waits_for_migration(self._sessions(), elapsed)
        return [wait._replace(statement=self._mask(wait.statement), behind=self._mask(wait.behind)) for wait in found]

    def _sessions(self) -> list[locks.ServerSession]:
        for query in self._queries[:-1]:
            with contextlib.suppress(Unreadable):
                return self._sessions_by(query)
        return self._sessions_by(self._queries[-1])

    def _sessions_by(self, query: str) -> list[locks.ServerSession]:
        sessions = catalog.checked(self._rows(query), list[locks.ServerSession])
        dialect = self._server.dialect
        self._queries = (query,)
        return [session._replace(statement=locks.without_values(session.statement, dialect)) for session in sessions]

    def _rows(self, query: str, database: str = "") -> list[list[Any]]:
        try:
            return self._server.rows(query, database)
        except Unreadable as error:
            raise Unreadable(self._mask(str(error))) from None

    def _mask(self, text: str) -> str:
        return text and catalog.name_of(self._server.explain(text, self._confidential))


class SqliteProbe:
    """Reads SQLite files. SQLite lists no sessions, so a write lock on a file counts as a wait."""

    def __init__(self, container: Container, paths: Collection[str]) -> None:
        self._container = container
        self._paths = paths
        self._programs = [("perl", "-e", _PERL), ("python3", "-ISc", _PYTHON), ("python", "-ISc", _PYTHON)]
        self._locked: set[str] = set()

    def counts(self) -> row_counts.Counts:
        files = {path: sqlite_files.read_copy(self._container, path, rows_in) for path in self._paths}
        return row_counts.counts_of((path, *row) for path, rows in files.items() for row in rows)

    def queries(self) -> list[locks.ServerSession]:
        return []

    def waits(self, elapsed: float) -> list[locks.BlockedQuery]:
        while self._programs:
            output = self._container.run([*self._programs[0], *self._paths])
            if not output.status:
                before = self._locked
                self._locked = set(output.text.splitlines())
                return [locks.BlockedQuery(elapsed, catalog.name_of(path)) for path in sorted(before & self._locked)]
            del self._programs[0]
        raise Unreadable("its image has neither perl nor python to look at SQLite's locks")
