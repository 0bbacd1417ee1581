"""Counts and fingerprints the rows of SQLite files. It also runs on a node, so it uses only the standard library."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import shutil
import sqlite3
import sys
from pathlib import Path
from typing import NamedTuple

from pytest_swarm.checks.schema.keyed_tables import WINDOW_ROWS, KeyedTable, hashes_of, quoted
from pytest_swarm.stack.database.sqlite_copy import read_copy

_SHADOW_SUFFIXES = ("_data", "_idx", "_docsize", "_segments", "_segdir", "_stat", "_node", "_parent")
_TABLES = """
SELECT name, sql LIKE 'CREATE VIRTUAL %' FROM sqlite_master WHERE type = 'table' AND name NOT GLOB 'sqlite_*'
"""
_KEY_TYPE = """
SELECT type FROM pragma_table_info(:table) WHERE pk UNION ALL
SELECT coll FROM pragma_index_list(:table) i, pragma_index_xinfo(i.name) WHERE origin = 'pk' AND key
"""


class SqliteTable(NamedTuple):
    name: str
    columns: tuple[str, ...]
    key: tuple[str, ...]
    rows: int | None = None
    hashes: list[tuple[int, str]] | None = None
    """The end of the key and the hashes of each row in the table's windows; None if they are unknown."""
    key_type: str = ""


def rows_in(connection: sqlite3.Connection, salt: str) -> list[SqliteTable]:
    """Raises sqlite3.Error."""
    is_virtual = dict(connection.execute(_TABLES))
    # The storage of a search index shrinks whenever it is merged or rebuilt.
    internal = {name + suffix for name in is_virtual if is_virtual[name] for suffix in ("", *_SHADOW_SUFFIXES)}
    return [_read_table(connection, name, salt) for name in sorted(is_virtual.keys() - internal)]


def _read_table(connection: sqlite3.Connection, name: str, salt: str) -> SqliteTable:
    positions = dict(connection.execute("SELECT name, pk FROM pragma_table_info(?)", [name]))
    columns = tuple(positions)
    key = tuple(sorted((column for column in columns if positions[column]), key=positions.__getitem__))
    key_type = " ".join(part.upper() for (part,) in connection.execute(_KEY_TYPE, {"table": name}))
    rows = None
    hashes = None
    with contextlib.suppress(sqlite3.OperationalError):  # it may need a collation that only the application has
        query = f"SELECT count(*) FROM {quoted(name)} NOT INDEXED"
        (rows,) = connection.execute(query).fetchone()
        if key:
            hashes = _hashes(connection, KeyedTable(quoted(name), key, columns, rows), salt)
    return SqliteTable(name, columns, key, rows, hashes, key_type)


def _hashes(connection: sqlite3.Connection, table: KeyedTable, salt: str) -> list[tuple[int, str]]:
    # As blobs, because a text may not be valid UTF-8.
    columns = ", ".join(f"CAST({quoted(column)} AS BLOB)" for column in (*table.key, *table.values))
    size = len(table.key)
    hashes = []
    for end, direction in enumerate(table.directions):
        order = ", ".join(f"{quoted(column)} {direction}" for column in table.key)
        for row in connection.execute(f"SELECT {columns} FROM {table.name} ORDER BY {order} LIMIT {WINDOW_ROWS}"):
            hashes.append((end, hashes_of(row[:size], row[size:], salt)))
    return hashes


def _read_file(root: str, path: str, salt: str) -> list[SqliteTable]:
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
