"""Reads the rows and the lock waits of a service's databases. The probes raise what `read_errors` lists."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import secrets
import sqlite3
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Protocol

from pytest_swarm.checks.schema import (
    fingerprints,
    hashed_client,
    locks,
    mongo_rows,
    row_counts,
    sample_queries,
    sqlite_rows,
)
from pytest_swarm.checks.schema.fingerprints import SampledTable
from pytest_swarm.checks.schema.row_counts import Count, Counts, TableName
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.database import catalog, mongo_client, sqlite_copy, sqlite_files
from pytest_swarm.stack.database.container_access import Container, Launch, Output, Unreadable, read_errors
from pytest_swarm.stack.database.logins import POSTGRES
from pytest_swarm.stack.database.schemas import Schemas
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


def read_values(schemas: Schemas) -> tuple[dict[str, Counts], dict[str, str]]:
    """Return a reading of each service that `read_before` has found, for `lost_values`, and why others lack one."""
    probes, problems = probes_of(schemas, {name: {} for name in schemas.before})
    readings, unread = schemas.read_each({name: probe.counts for name, probe in probes.items()})
    return readings, problems | unread


def probes_of(schemas: Schemas, latest: Mapping[str, Counts]) -> tuple[dict[str, DatabaseProbe], dict[str, str]]:
    """Return a probe for each service in `latest`, whose reading it may reuse, and why others have none."""
    try:
        containers = schemas.containers() if latest else {}
    except read_errors() as error:
        return {}, dict.fromkeys(latest, one_line(error))

    def probe(name: str) -> DatabaseProbe:
        if name not in schemas.servers():
            return SqliteProbe(containers[name], schemas.before[name])
        server = dataclasses.replace(schemas.servers()[name].server, container=containers[name])
        if schemas.is_schemaless(name):
            return MongoProbe(server)
        return ServerProbe(server, schemas.before[name], set(schemas.confidential), latest[name])

    probes = {name: probe(name) for name in sorted(latest) if name in containers}
    return probes, {name: "it was not running" for name in latest if name not in probes}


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
            return self._with_samples(self._mysql_counts())
        counts: dict[TableName, Count] = {}
        for database in self._databases:
            rows = self._rows([row_counts.POSTGRES_TIMEOUT, row_counts.POSTGRES_COUNTS], database)
            counts |= self._with_samples(row_counts.counts_of(rows), database)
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

    def _with_samples(self, counts: Counts, database: str = "") -> dict[TableName, Count]:
        """Add the samples of the tables. If a query fails, those that have changed keep only their counts."""
        dialect = self._server.dialect
        known = {name: count.with_rows([], None) for name, count in counts.items() if count.rows == 0}
        known |= {name: self._earlier[name] for name in counts if _is_unchanged(self._earlier.get(name), counts[name])}
        names = [name for name, count in counts.items() if count.rows and count.columns and name not in known]
        tables = [counts[name] for name in names]
        size = fingerprints.sample_size([(count.rows or 0, len(count.columns)) for count in counts.values()])
        limits = catalog.POSTGRES_LONG_QUERY if dialect == POSTGRES else row_counts.MYSQL_LOCK_TIMEOUT
        with contextlib.suppress(Unreadable):
            commands = sample_queries.sample_queries(dialect, tables, size)
            rows = [row for each in commands for row in self._server.rows([limits, *each], database, self._run_hashed)]
            known |= zip(names, sample_queries.with_samples(tables, rows, size), strict=True)
        return {**counts, **known}

    def _run_hashed(self, command: Sequence[str], environment: Mapping[str, str]) -> Output:
        """Run the client, and hash the values on its node. A plain engine has none, so this process does it."""
        container = self._server.container
        if container.node is None:
            output = self._server.run(command, environment)
            return output._replace(text=fingerprints.without_values(output.text, _SALT))

        def on_node(program: Sequence[str], variables: Mapping[str, str]) -> Launch:
            plan = {"command": container.exec_command(program, variables), "environment": variables, "salt": _SALT}
            return container.on_node([fingerprints.__name__, hashed_client.__name__], plan)

        return self._server.shells.run(on_node, command, environment)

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
        if self._container.node is None:
            read = functools.partial(sqlite_rows.rows_in, salt=_SALT)
            return _counts_of({path: sqlite_files.read_copy(self._container, path, read) for path in self._paths})
        root = f"/proc/{self._container.details['State']['Pid']}/root"
        plan = {"root": root, "paths": list(self._paths), "salt": _SALT}
        modules = [sqlite_copy.__name__, fingerprints.__name__, sqlite_rows.__name__]
        return _counts_of(self._container.run_on_node(modules, plan).parsed(dict[str, list[SampledTable]]))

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


class MongoProbe:
    """Reads collections as tables. It does not read locks: starting the driver each second would disturb the load."""

    def __init__(self, server: DatabaseServer) -> None:
        self._server = server

    def counts(self) -> Counts:
        modules = [mongo_client.__name__, fingerprints.__name__, mongo_rows.__name__]
        output = self._server.container.run_on_node(modules, self._server.mongo_plan() | {"salt": _SALT})
        counts = _counts_of(output.parsed(dict[str, list[SampledTable]]))
        return {name: count._replace(has_schema=False) for name, count in counts.items()}

    def innodb_ids(self) -> Mapping[str, int]:
        return {}

    def queries(self) -> list[locks.ServerSession]:
        return []

    def waits(self, elapsed: float) -> list[locks.BlockedQuery]:
        return []


def _is_unchanged(earlier: Count | None, count: Count) -> bool:
    """Whether the earlier sample still holds. Reading it takes most of the time."""
    bare = earlier._replace(sample=None, newest=None, is_whole=False) if earlier and earlier.sample else None
    return bool(count.writes) and bare == count


def sqlite_counts(connection: sqlite3.Connection) -> dict[str, Count]:
    """Return each table of a file by its name. Raises sqlite3.Error."""
    return {table: count for (_, table), count in _counts_of({"": sqlite_rows.rows_in(connection, _SALT)}).items()}


def _counts_of(databases: Mapping[str, Iterable[SampledTable]]) -> dict[TableName, Count]:
    counts = {}
    for database, tables in databases.items():
        for table in tables:
            count = Count(table.columns, table.rows, key=table.key, key_type=table.key_type)
            name = catalog.name_of(database), catalog.name_of(table.name)
            counts[name] = count if table.sample is None else count.with_rows(table.sample, table.newest)
    return counts
