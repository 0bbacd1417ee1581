"""Reads the last rows of a database's tables, on its node. The values stay in the probe. The methods raise OSError."""

from __future__ import annotations

import contextlib
import json
import os
import select
import sqlite3
import subprocess
import time
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from pytest_swarm.checks.sweeps.jobs.brokers.probe.table_rows import LastRows

_SEARCHED_ROWS = 200
"""The number of rows that are read of each table, until only the queues are wanted."""
_QUEUE_ROWS = 2000
_VALUE_LENGTH = 40
_MAX_TABLES = 300
_RESPONSE_SECONDS = 5.0
_END = "end"


class RowSource(Protocol):
    def read(self, wanted: Collection[str] | None) -> dict[str, LastRows] | None:
        """Return those of the wanted tables that may have changed since the last call; None during a commit."""

    def close(self) -> None: ...


class _Dialect(NamedTuple):
    set_up: str
    catalog: str
    """Lists each column with its table's name, its table in SQL, its own name, and its position in the primary key."""
    quote: str
    as_hex: str
    checksum: str


_DIALECTS = {
    "postgres": _Dialect(
        # After a migration, a query may fail. The server's log must not show that as an error of the release.
        set_up="""SET lock_timeout = 100;
        SELECT set_config('log_min_messages', 'panic', false) WHERE current_setting('is_superuser') = 'on'""",
        catalog="""
        SELECT json_build_array(CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || relname,
          format('%I.%I', nspname, relname), attname, array_position(conkey, attnum))
        FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
          JOIN pg_constraint ON conrelid = c.oid AND contype = 'p'
          JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        WHERE NOT relispartition AND nspname !~ '^(pg_|information_schema$|_timescaledb)'
          AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')""",
        quote='"',
        as_hex="coalesce(encode(convert_to(left({column}::text, {length}), 'UTF8'), 'hex'), '')",
        checksum="sum(hashtext(line))",
    ),
    "mysql": _Dialect(
        set_up="SET lock_wait_timeout = 1",
        catalog="""
        SELECT JSON_ARRAY(c.table_name,
          CONCAT('`', REPLACE(c.table_schema, '`', '``'), '`.`', REPLACE(c.table_name, '`', '``'), '`'),
          c.column_name, k.ordinal_position)
        FROM information_schema.columns c LEFT JOIN information_schema.key_column_usage k
          ON k.constraint_name = 'PRIMARY'
          AND (k.table_schema, k.table_name, k.column_name) = (c.table_schema, c.table_name, c.column_name)
        WHERE c.table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')""",
        quote="`",
        as_hex="COALESCE(HEX(LEFT(CAST({column} AS BINARY), {length})), '')",
        checksum="SUM(CRC32(line))",
    ),
}


class _Table(NamedTuple):
    columns: Sequence[str]
    query: str
    """A query without a limit. It returns each row as one line: its key and values in hexadecimal, with commas."""


class ServerSource:
    """Keeps a server's own client running, because starting one takes longer than many jobs do."""

    def __init__(self, plan: Mapping[str, Any]) -> None:
        self._dialect = _DIALECTS[plan["dialect"]]
        self._client = subprocess.Popen(
            plan["command"],
            env=os.environ | plan["environment"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        self._tables: dict[str, _Table] | None = None
        self._checksums: dict[str, str] = {}

    def read(self, wanted: Collection[str] | None) -> dict[str, LastRows]:
        if self._tables is None:
            self._tables = self._read_catalog()
        tables = {name: table for name, table in self._tables.items() if wanted is None or name in wanted}
        names = list(tables)
        limit = _limit_for(wanted)
        checksum = f"count(*), ' ', coalesce({self._dialect.checksum}, 0)"
        queries = [
            f"SELECT concat({number}, ',', {checksum}) FROM ({table.query} LIMIT {limit}) t"
            for number, table in enumerate(tables.values())
        ]
        readings = {}
        for line in self._lines(queries):
            name = names[int(line.partition(",")[0])]
            if self._checksums.get(name) != line and (reading := self._read_table(tables[name], limit)):
                readings[name] = reading
                self._checksums[name] = line
        return readings

    def close(self) -> None:
        """End the client through its input, so that the server logs no aborted connection."""
        try:
            self._client.communicate(timeout=1)
        except subprocess.TimeoutExpired:
            self._client.kill()
            self._client.wait()

    def _read_catalog(self) -> dict[str, _Table]:
        self._lines([self._dialect.set_up])
        columns = defaultdict(list)
        for name, sql_name, column, key_position in map(json.loads, self._lines([self._dialect.catalog])):
            columns[str(name), sql_name].append((str(column), key_position))
        tables = {}
        for (name, sql_name), own in sorted(columns.items())[:_MAX_TABLES]:
            in_key = sorted((position, column) for column, position in own if position)
            if in_key:
                names = [column for column, _ in own]
                tables[name] = _Table(names, self._query_of(sql_name, [column for _, column in in_key], names))
        return tables

    def _query_of(self, table: str, key: Sequence[str], columns: Sequence[str]) -> str:
        def as_hex(column: str, length: int) -> str:
            return self._dialect.as_hex.format(column=_quoted(column, self._dialect.quote), length=length)

        whole_key = ", '-', ".join(as_hex(column, 1000) for column in key)
        values = ", ".join(as_hex(column, _VALUE_LENGTH) for column in columns)
        order = ", ".join(f"t.{_quoted(column, self._dialect.quote)} DESC" for column in key)
        line = f"concat_ws(',', concat({whole_key}), {values})"
        return f"SELECT {line} AS line FROM {table} t ORDER BY {order}"

    def _read_table(self, table: _Table, limit: int) -> LastRows | None:
        """Return None if the query has failed. The last line tells that from an empty table."""
        lines = self._lines([f"({table.query} LIMIT {limit}) UNION ALL SELECT '.'"])
        if "." not in lines:
            return None
        rows = {}
        for key, *values in (line.split(",") for line in lines if line != "."):
            texts = (bytes.fromhex(value).decode(errors="replace") for value in values)
            rows[key] = dict(zip(table.columns, texts, strict=True))
        return LastRows(rows, is_whole=len(rows) < limit)

    def _lines(self, queries: Sequence[str]) -> list[str]:
        """Return the output of the queries. One that fails prints nothing."""
        assert self._client.stdin is not None
        assert self._client.stdout is not None
        self._client.stdin.write("".join(f"{query};\n" for query in (*queries, f"SELECT '{_END}'")).encode())
        self._client.stdin.flush()
        output = bytearray()
        deadline = time.monotonic() + _RESPONSE_SECONDS
        while not output.endswith(f"{_END}\n".encode()):
            if not select.select([self._client.stdout], [], [], max(deadline - time.monotonic(), 0.0))[0]:
                raise TimeoutError(f"it did not respond within {_RESPONSE_SECONDS:g} s")
            chunk = os.read(self._client.stdout.fileno(), 1 << 16)
            if not chunk:
                raise ConnectionError("its client has ended")
            output += chunk
        return output.decode(errors="replace").split("\n")[:-2]


class SqliteSource:
    """Reads a file in place, because a copy for each poll is too slow. It takes no lock that could delay a writer."""

    def __init__(self, path: str) -> None:
        self._path = Path(path)
        self._stamp: object = None

    def read(self, wanted: Collection[str] | None) -> dict[str, LastRows] | None:
        stamp = self._read_stamp()
        if stamp == self._stamp:
            return {}
        # A reader of a write-ahead log blocks no writer. Any other has to do without locks, and detect commits itself.
        has_log = self._beside("-wal").exists()
        if not has_log and self._is_committing():
            return None
        address = f"{self._path.as_uri()}?{'mode=ro' if has_log else 'immutable=1'}"
        try:
            with contextlib.closing(sqlite3.connect(address, uri=True, timeout=0)) as connection:
                readings = _sqlite_tables(connection, wanted)
        except sqlite3.Error:
            return None
        if not has_log and (self._is_committing() or self._read_stamp() != stamp):
            return None
        self._stamp = stamp
        return readings

    def close(self) -> None:
        pass

    def _beside(self, suffix: str) -> Path:
        return self._path.with_name(self._path.name + suffix)

    def _read_stamp(self) -> object:
        """Return a value that changes with each commit. A file's time alone is too coarse for that."""
        status = self._path.stat()
        return status.st_mtime_ns, _beginning(self._path, 100), _beginning(self._beside("-shm"), 48)

    def _is_committing(self) -> bool:
        """Whether the rollback journal has its header, which a writer completes before it changes the file."""
        return any(_beginning(self._beside("-journal"), 8))


def _beginning(path: Path, size: int) -> bytes:
    with contextlib.suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
        return file.read(size)
    return b""


def _sqlite_tables(connection: sqlite3.Connection, wanted: Collection[str] | None) -> dict[str, LastRows]:
    connection.text_factory = lambda text: text.decode(errors="replace")
    listing = "SELECT name FROM pragma_table_list WHERE type = 'table' AND NOT wr AND name NOT GLOB 'sqlite_*'"
    names = [name for (name,) in connection.execute(listing) if wanted is None or name in wanted]
    limit = _limit_for(wanted)
    readings = {}
    for name in names[:_MAX_TABLES]:
        columns = [column for (column,) in connection.execute("SELECT name FROM pragma_table_info(?)", [name])]
        texts = [f"coalesce(substr(CAST({_quoted(column)} AS TEXT), 1, {_VALUE_LENGTH}), '')" for column in columns]
        query = f"SELECT _rowid_, {', '.join(texts)} FROM {_quoted(name)} ORDER BY 1 DESC LIMIT {limit}"
        rows = {str(key): dict(zip(columns, values, strict=True)) for key, *values in connection.execute(query)}
        readings[name] = LastRows(rows, is_whole=len(rows) < limit)
    return readings


def _limit_for(wanted: Collection[str] | None) -> int:
    return _SEARCHED_ROWS if wanted is None else _QUEUE_ROWS


def _quoted(name: str, mark: str = '"') -> str:
    return mark + name.replace(mark, 2 * mark) + mark
