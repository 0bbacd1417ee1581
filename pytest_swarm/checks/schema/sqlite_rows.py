"""Counts and fingerprints the rows of SQLite files. It also runs on a node, so it uses only the standard library."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import shutil
import sqlite3
import sys
import zlib
from pathlib import Path

from pytest_swarm.checks.schema.fingerprints import (
    FEWEST_ROWS,
    VALUE_LENGTH,
    Row,
    SampledTable,
    quoted,
    row_of,
    sample_size,
)
from pytest_swarm.stack.database.sqlite_copy import read_copy

_SHADOW_SUFFIXES = ("_data", "_idx", "_docsize", "_segments", "_segdir", "_stat", "_node", "_parent")
_TABLES = """
SELECT name, sql LIKE 'CREATE VIRTUAL %' FROM sqlite_master WHERE type = 'table' AND name NOT GLOB 'sqlite_*'
"""
_KEY_TYPE = """
SELECT type FROM pragma_table_info(:table) WHERE pk UNION ALL
SELECT coll FROM pragma_index_list(:table) i, pragma_index_xinfo(i.name) WHERE origin = 'pk' AND key
"""


def rows_in(connection: sqlite3.Connection, salt: str) -> list[SampledTable]:
    """Raises sqlite3.Error."""
    connection.create_function("crc32", 1, zlib.crc32)
    is_virtual = dict(connection.execute(_TABLES))
    # The storage of a search index shrinks whenever it is merged or rebuilt.
    internal = {name + suffix for name in is_virtual if is_virtual[name] for suffix in ("", *_SHADOW_SUFFIXES)}
    tables = [_counted(connection, name) for name in sorted(is_virtual.keys() - internal)]
    size = sample_size([(table.rows or 0, len(table.columns)) for table in tables])
    return [_sampled(connection, table, size, salt) for table in tables]


def _counted(connection: sqlite3.Connection, name: str) -> SampledTable:
    positions = dict(connection.execute("SELECT name, pk FROM pragma_table_info(?)", [name]))
    columns = tuple(positions)
    key = tuple(sorted((column for column in columns if positions[column]), key=positions.__getitem__))
    key_type = " ".join(part.upper() for (part,) in connection.execute(_KEY_TYPE, {"table": name}))
    rows = None
    with contextlib.suppress(sqlite3.OperationalError):  # it may need a collation that only the application has
        (rows,) = connection.execute(f"SELECT count(*) FROM {quoted(name)} NOT INDEXED").fetchone()
    return SampledTable(name, columns, key, rows, key_type=key_type)


def _sampled(connection: sqlite3.Connection, table: SampledTable, size: int, salt: str) -> SampledTable:
    # As blobs, because a text may not be valid UTF-8.
    blobs = {column: f"coalesce(CAST({quoted(column)} AS BLOB), x'')" for column in table.columns}
    values = ", ".join(f"coalesce(substr({blob}, 1, {VALUE_LENGTH}), x'')" for blob in blobs.values())

    def read(order: str, limit: int) -> list[Row]:
        rows = connection.execute(f"SELECT {values} FROM {quoted(table.name)} ORDER BY {order} LIMIT {limit}")
        return [row_of(zip(table.columns, row, strict=True), salt) for row in rows]

    key = [blobs[column] for column in table.key or table.columns[:1]]
    try:
        sample = read(", ".join([f"crc32(CAST({' || '.join(key)} AS BLOB))", *key]), size)
        last = ", ".join(f"{quoted(column)} DESC" for column in table.key)
        newest = None if len(sample) < size else read(last, FEWEST_ROWS) if last else []
    except sqlite3.OperationalError:
        return table
    return table._replace(sample=sample, newest=newest)


def _read_file(root: str, path: str, salt: str) -> list[SampledTable]:
    def copy(name: str, target: Path) -> bool:
        with contextlib.suppress(FileNotFoundError):
            shutil.copyfile(root + name, target)
        return target.exists()

    def modified(name: str) -> int | None:
        with contextlib.suppress(FileNotFoundError):
            return Path(root + name).stat().st_mtime_ns
        return None

    read = functools.partial(rows_in, salt=salt)
    try:
        return read_copy(path, read, copy=copy, stat=modified, failure=SystemExit)
    except OSError as error:
        sys.exit(f"{path} could not be read: {error}")


def main() -> None:
    """Print the tables of each file of the `PLAN` as JSON, or exit with the problem."""
    plan = json.loads(os.environ["PLAN"])
    files = {path: _read_file(plan["root"], path, plan["salt"]) for path in plan["paths"]}
    json.dump(files, sys.stdout)
