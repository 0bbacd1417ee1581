"""Reads the last rows of a database's tables, on its node. The values stay in the probe. The methods raise OSError."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import select
import sqlite3
import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import LastRows, Values

_SEARCHED_ROWS = 200
"""The number of rows that are read of each table, until only some are wanted."""
_QUEUE_ROWS = 2000
_WHOLE_ROWS = 10_000
"""Only a counter puts the new rows last. Tables with another key are read whole, up to this many rows in all."""
VALUE_LENGTH = 40
_ARGUMENTS = 50  # a function of PostgreSQL takes at most 100
_RESPONSE_SECONDS = 10.0
_END = "end"
_UNFOLLOWED = LastRows({}, is_whole=False, has_newest=False)


class RowSource(Protocol):
    def read(self, wanted: Collection[str] | None) -> dict[str, LastRows] | None:
        """Return those of the wanted tables that may have changed since the last call; None during a commit."""

    def close(self) -> None: ...


class _Dialect(NamedTuple):
    set_up: str
    catalog: str
    """Lists each table's columns in order, as `_Column`."""
    quote: str
    as_hex: str
    checksum: str


class _Column(NamedTuple):
    schema: str
    table: str
    shown_table: str
    name: str
    key_position: int | None
    is_integer: bool


_DIALECTS = {
    "postgres": _Dialect(
        # After a migration, a query may fail. The server's log must not show that as an error of the release.
        # Nor may its statistics show the polls as the application's reads.
        set_up="""SET lock_timeout = 100;
        SELECT set_config('log_min_messages', 'panic', false), set_config('track_counts', 'off', false)
        WHERE current_setting('is_superuser') = 'on'""",
        catalog="""
        SELECT json_build_array(nspname, relname, CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || relname,
          attname, array_position(conkey, attnum), atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype))
        FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
          LEFT JOIN pg_constraint ON conrelid = c.oid AND contype = 'p'
          JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname !~ '^(pg_|information_schema$|_timescaledb)'
          AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
        ORDER BY attnum""",
        quote='"',
        as_hex="coalesce(encode(convert_to(left({column}::text, {length}), 'UTF8'), 'hex'), '')",
        checksum="sum(hashtext(line))",
    ),
    "mysql": _Dialect(
        # Only MySQL can leave one connection out of its statistics. MariaDB skips the comment.
        set_up="""SET lock_wait_timeout = 1; /*!50700
        UPDATE performance_schema.threads SET instrumented = 'NO' WHERE processlist_id = CONNECTION_ID() */""",
        catalog="""
        SELECT JSON_ARRAY(c.table_schema, c.table_name, c.table_name,
          c.column_name, k.ordinal_position, c.data_type LIKE '%int')
        FROM information_schema.columns c LEFT JOIN information_schema.key_column_usage k
          ON k.constraint_name = 'PRIMARY'
          AND (k.table_schema, k.table_name, k.column_name) = (c.table_schema, c.table_name, c.column_name)
        WHERE c.table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
          AND (c.table_schema, c.table_name) NOT IN (SELECT table_schema, table_name FROM information_schema.views)
        ORDER BY c.ordinal_position""",
        quote="`",
        as_hex="COALESCE(HEX(LEFT(CAST({column} AS BINARY), {length})), '')",
        checksum="SUM(CRC32(line))",
    ),
}


class _Table(NamedTuple):
    sql_name: str
    columns: Sequence[str]
    query: str
    """A query without a limit. It returns each row as one line: its key and values in hexadecimal, with commas."""
    has_key: bool
    has_counter: bool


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
        self.forget_tables()

    def forget_tables(self) -> None:
        self._tables: dict[str, _Table] | None = None
        self._whole: Collection[str] = ()
        self._idle: set[str] = set()
        """The large tables whose size has not changed. The search only counts their rows, which is far quicker."""
        self._checksums: dict[str, str] = {}

    def read(self, wanted: Collection[str] | None) -> dict[str, LastRows]:
        if self._tables is None:
            self._tables = self._read_catalog(wanted)
            sizes = self._sizes_without_counter(self._tables)
            self._whole = _smallest(sizes)
            self._idle = {name for name in self._whole if sizes[name] >= _SEARCHED_ROWS and wanted is None}
        names = [name for name in self._tables if wanted is None or name in wanted]
        limits = {name: limit_for(wanted, is_read_whole=name in self._whole) for name in names}
        checksum = f"concat(count(*), ' ', coalesce({self._dialect.checksum}, 0))"
        queries = {
            name: _count_of(self._tables[name].sql_name)
            if name in self._idle
            else f"SELECT {checksum} FROM ({self._tables[name].query} LIMIT {limits[name]}) t"
            for name in names
        }
        readings = {}
        for name, value in self._values(queries).items():
            if self._checksums.get(name, value) != value:
                self._idle.discard(name)
            if self._checksums.get(name) != value and (reading := self._read_table(self._tables[name], limits[name])):
                readings[name] = reading
                self._checksums[name] = value
        return readings

    def close(self) -> None:
        """End the client through its input, so that the server logs no aborted connection."""
        try:
            self._client.communicate(timeout=1)
        except subprocess.TimeoutExpired:
            self._client.kill()
            self._client.wait()

    def _read_catalog(self, wanted: Collection[str] | None) -> dict[str, _Table]:
        self._lines([self._dialect.set_up])
        columns = defaultdict(list)
        for line in self._lines([self._dialect.catalog]):
            column = _Column(*json.loads(line))
            columns[str(column.shown_table), str(column.schema)].append(column)
        # One client of MySQL reads all databases, whose tables may share a name.
        uses = Counter(name for name, _ in columns)
        named = {f"{schema}.{name}" if uses[name] > 1 else name: own for (name, schema), own in columns.items()}
        names = sorted(name for name in named if wanted is None or name in wanted)
        return {name: self._table_of(named[name]) for name in names}

    def _table_of(self, columns: Sequence[_Column]) -> _Table:
        def quoted(name: str) -> str:
            return _quoted(str(name), self._dialect.quote)

        def as_hex(column: _Column, length: int) -> str:
            return self._dialect.as_hex.format(column=quoted(column.name), length=length)

        sql_name = f"{quoted(columns[0].schema)}.{quoted(columns[0].table)}"
        key = sorted((column for column in columns if column.key_position), key=lambda each: each.key_position or 0)
        # Without a key, the first column identifies a row for as long as its values are distinct.
        identity = ", '-', ".join(as_hex(column, 1000) for column in key or columns[:1])
        texts = [as_hex(column, VALUE_LENGTH) for column in columns]
        groups = (texts[start : start + _ARGUMENTS] for start in range(0, len(texts), _ARGUMENTS))
        values = ", ".join(f"concat_ws(',', {', '.join(group)})" for group in groups)
        query = f"SELECT concat_ws(',', concat({identity}), {values}) AS line FROM {sql_name} t"
        if key:
            query += " ORDER BY " + ", ".join(f"t.{quoted(column.name)} DESC" for column in key)
        names = [str(column.name) for column in columns]
        return _Table(sql_name, names, query, has_key=bool(key), has_counter=len(key) == 1 and bool(key[0].is_integer))

    def _sizes_without_counter(self, tables: Mapping[str, _Table]) -> dict[str, int]:
        counts = {name: _count_of(table.sql_name) for name, table in tables.items() if not table.has_counter}
        return {name: int(size) for name, size in self._values(counts).items()}

    def _values(self, queries: Mapping[str, str]) -> dict[str, str]:
        """Return the only value of each query that succeeds, by its name."""
        names = list(queries)
        lines = self._lines([f"SELECT concat({number}, ',', ({queries[name]}))" for number, name in enumerate(names)])
        return {names[int(number)]: value for number, value in (line.split(",") for line in lines)}

    def _read_table(self, table: _Table, limit: int) -> LastRows | None:
        """Return None if the query has failed. The last line tells that from an empty table."""
        lines = self._lines([f"({table.query} LIMIT {limit}) UNION ALL SELECT '.'"])
        if "." not in lines:
            return None
        rows: list[tuple[str, Values]] = []
        for key, *values in (line.split(",") for line in lines if line != "."):
            texts = (bytes.fromhex(value).decode(errors="replace") for value in values)
            rows.append((key, dict(zip(table.columns, texts, strict=True))))
        return _reading_of(rows, limit, has_key=table.has_key, has_counter=table.has_counter)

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
    listing = "SELECT name, NOT wr FROM pragma_table_list WHERE type = 'table' AND name NOT GLOB 'sqlite_*'"
    listed = [(name, has_rowid) for name, has_rowid in connection.execute(listing) if wanted is None or name in wanted]
    readings = {}
    keys = {}
    for name, has_rowid in listed:
        if has_rowid:
            readings[name] = _sqlite_rows(connection, name, (), limit_for(wanted, is_read_whole=False))
            continue
        key = dict(connection.execute("SELECT name, upper(coll) FROM pragma_index_xinfo(?) WHERE key", [name]))
        if set(key.values()) <= {"BINARY", "NOCASE", "RTRIM"}:
            keys[name] = list(key)
        else:
            readings[name] = _UNFOLLOWED  # only the application has that collation
    whole = _smallest({name: connection.execute(_count_of(_quoted(name))).fetchone()[0] for name in keys})
    for name, columns in keys.items():
        readings[name] = _sqlite_rows(connection, name, columns, limit_for(wanted, is_read_whole=name in whole))
    return readings


def _sqlite_rows(connection: sqlite3.Connection, name: str, key: Sequence[str], limit: int) -> LastRows:
    """Read a table by its `key`, or else by its rowid, which is a counter."""
    columns = [column for (column,) in connection.execute("SELECT name FROM pragma_table_info(?)", [name])]
    texts = [f"coalesce(substr(CAST({_quoted(column)} AS TEXT), 1, {VALUE_LENGTH}), '')" for column in columns]
    identity = " || '-' || ".join(f"hex({_quoted(column)})" for column in key) or "_rowid_"
    order = ", ".join(f"{_quoted(column)} DESC" for column in key) or "_rowid_ DESC"
    query = f"SELECT {identity}, {', '.join(texts)} FROM {_quoted(name)} ORDER BY {order} LIMIT {limit}"
    rows = [(str(own), dict(zip(columns, values, strict=True))) for own, *values in connection.execute(query)]
    return _reading_of(rows, limit, has_key=True, has_counter=not key)


def _reading_of(rows: Sequence[tuple[str, Values]], limit: int, *, has_key: bool, has_counter: bool) -> LastRows:
    by_key = dict(rows)
    is_whole = len(rows) < limit
    if len(by_key) < len(rows) or not (is_whole or has_key):
        return _UNFOLLOWED
    return LastRows(by_key, is_whole, has_newest=is_whole or has_counter)


def _smallest(sizes: Mapping[str, int]) -> set[str]:
    """Choose the tables to read whole. More rows would make the readings too rare to show a job."""
    names = sorted(sizes, key=sizes.__getitem__)
    totals = itertools.accumulate(sizes[name] for name in names)
    return {name for name, total in zip(names, totals, strict=True) if total < _WHOLE_ROWS}


def _count_of(sql_name: str) -> str:
    return f"SELECT count(*) FROM (SELECT 1 FROM {sql_name} LIMIT {_WHOLE_ROWS}) t"


def limit_for(wanted: Collection[str] | None, *, is_read_whole: bool) -> int:
    if is_read_whole:
        return 2 * _WHOLE_ROWS  # it may grow
    return _SEARCHED_ROWS if wanted is None else _QUEUE_ROWS


def _quoted(name: str, mark: str = '"') -> str:
    return mark + name.replace(mark, 2 * mark) + mark
