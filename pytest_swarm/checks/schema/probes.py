"""Reads the rows and the lock waits of a service's databases. All methods raise what `read_errors` lists."""

from __future__ import annotations

import contextlib
import json
import secrets
import sqlite3
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Protocol

import msgspec

from pytest_swarm.checks.schema import key_windows, keyed_tables, locks, row_counts, sqlite_rows
from pytest_swarm.checks.schema.keyed_tables import KeyedTable
from pytest_swarm.checks.schema.row_counts import Count, Counts, TableName
from pytest_swarm.checks.schema.sqlite_rows import SqliteTable
from pytest_swarm.cluster.node_program import invocation
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.stack.database import catalog, sqlite_copy, sqlite_files
from pytest_swarm.stack.database.container_access import Container, Unreadable
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.servers import DatabaseServer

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
_SALT = secrets.token_hex(16)
"""The same for all reads of one process, and never saved."""


class DatabaseProbe(Protocol):
    def counts(self) -> Counts: ...

    def innodb_ids(self) -> Mapping[str, int]:
        """Return the identifier of each InnoDB table by `DATABASE/TABLE`, if the account may see them."""

    def queries(self) -> list[locks.ServerSession]:
        """Return the running queries, the oldest first."""

    def waits(self, elapsed: float) -> list[locks.BlockedQuery]:
        """Return the waits for a migration that began `elapsed` seconds ago."""


class ServerProbe:
    """Reads a PostgreSQL or MySQL server, and masks the secrets in its statements and errors."""

    def __init__(
        self,
        server: DatabaseServer,
        databases: Collection[str],
        confidential: Collection[str],
        earlier: Counts | None = None,
    ) -> None:
        self._server = server
        self._earlier = earlier or {}
        self._databases = databases
        self._confidential = confidential
        self._queries: tuple[str, ...] = locks.SESSIONS[server.dialect]

    def counts(self) -> Counts:
        if self._server.dialect != POSTGRES:
            return self._with_windows(self._mysql_counts())
        counts: dict[TableName, Count] = {}
        for database in self._databases:
            rows = self._rows([row_counts.POSTGRES_TIMEOUT, row_counts.POSTGRES_COUNTS], database)
            own = row_counts.counts_of(rows)
            kept = {name: self._earlier[name] for name in own if _is_unchanged(self._earlier.get(name), own[name])}
            counts |= own | kept | self._with_windows({name: own[name] for name in own if name not in kept}, database)
        return counts

    def innodb_ids(self) -> Mapping[str, int]:
        for query in row_counts.INNODB_IDS if self._server.dialect != POSTGRES else ():
            with contextlib.suppress(Unreadable):
                return dict(catalog.checked(self._rows(query), list[tuple[str, int]]))
        return {}

    def _mysql_counts(self) -> Counts:
        tables = row_counts.mysql_tables(self._rows(row_counts.MYSQL_COLUMNS))
        rows = [row for query in row_counts.mysql_counts(tables.values()) for row in self._rows(query)]
        counts = catalog.checked(rows, list[tuple[int]])
        return {name: tables[name]._replace(rows=count) for name, (count,) in zip(tables, counts, strict=True)}

    def _with_windows(self, counts: Counts, database: str = "") -> dict[TableName, Count]:
        """Add the windows of the tables with a primary key. If a query fails, all keep only their counts."""
        dialect = self._server.dialect
        keyed = {
            name: KeyedTable(count.sql_name, count.key, count.columns, count.rows)
            for name, count in counts.items()
            if count.key and count.rows
        }
        tables = list(keyed.values())
        prefix = [] if dialect == POSTGRES else [row_counts.MYSQL_LOCK_TIMEOUT]
        try:
            commands = key_windows.window_queries(dialect, tables, _SALT)
            rows = [row for queries in commands for row in self._rows([*prefix, *queries], database)]
        except Unreadable:
            return dict(counts)
        windows = dict(zip(keyed, key_windows.windows_of(tables, rows), strict=True))
        return {
            name: count._replace(windows=windows.get(name, ({},))) if count.key and count.rows is not None else count
            for name, count in counts.items()
        }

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

    def _rows(self, query: str | list[str], database: str = "") -> list[list[Any]]:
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

    def counts(self) -> Counts:
        if node := self._container.node:
            files = self._read_on(node)
        else:
            files = {path: sqlite_files.read_copy(self._container, path, sqlite_counts) for path in self._paths}
        return {
            (catalog.name_of(path), catalog.name_of(table)): count
            for path, counts in files.items()
            for table, count in counts.items()
        }

    def _read_on(self, node: Container) -> dict[str, dict[str, Count]]:
        """Only hashes leave the node."""
        root = f"/proc/{self._container.details['State']['Pid']}/root"
        plan = {"root": root, "paths": list(self._paths), "salt": _SALT}
        arguments, variables = invocation([sqlite_copy.__name__, keyed_tables.__name__, sqlite_rows.__name__])
        output = node.run(["python3", *arguments], variables | {"PLAN": json.dumps(plan)})
        if output.status:
            raise Unreadable(failure_line(output.errors.encode()))
        files = msgspec.json.decode(output.text, type=dict[str, list[SqliteTable]])
        return {path: _counts_of(tables) for path, tables in files.items()}

    def innodb_ids(self) -> Mapping[str, int]:
        return {}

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


def _is_unchanged(earlier: Count | None, count: Count) -> bool:
    """Whether the earlier windows still hold. Reading them takes most of the time."""
    return bool(earlier and earlier.windows and count.writes and earlier._replace(windows=None) == count)


def sqlite_counts(connection: sqlite3.Connection) -> dict[str, Count]:
    """Return each table of a file by its name. Raises sqlite3.Error."""
    return _counts_of(sqlite_rows.rows_in(connection, _SALT))


def _counts_of(tables: Iterable[SqliteTable]) -> dict[str, Count]:
    counts = {}
    for name, columns, key, rows, hashes, key_type in tables:
        windows = None
        if rows is not None and hashes is not None:
            keyed = KeyedTable(name, key, columns, rows)
            (windows,) = key_windows.windows_of([keyed], [(0, *row) for row in hashes])
        counts[name] = Count(columns, rows, key=key, windows=windows, key_type=key_type)
    return counts
