"""The queries that fingerprint the rows at both ends of a table's primary key. Pure.

An index finds those rows at once, however large the table is. The server returns only salted hashes, and no value.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from pytest_swarm.checks.schema.keyed_tables import COLUMN_DIGITS, KEY_DIGITS, WINDOW_ROWS, KeyedTable, quoted
from pytest_swarm.stack.database.catalog import checked
from pytest_swarm.stack.database.logins import POSTGRES

_QUERIES_PER_COMMAND = 40  # a command's arguments have a limited length

Window = Mapping[str, Mapping[str, str]]
"""The hash of each column's value, by the hash of the row's key, from one end of the table inwards."""


def window_queries(dialect: str, tables: Sequence[KeyedTable], salt: str) -> Iterator[list[str]]:
    """Yield the queries for one command at a time. Each row has its table's index, its end and its hashes."""
    queries = [
        _query(dialect, table, f"{number}, {end}", direction, salt)
        for number, table in enumerate(tables)
        for end, direction in enumerate(table.directions)
    ]
    for start in range(0, len(queries), _QUERIES_PER_COMMAND):
        yield queries[start : start + _QUERIES_PER_COMMAND]


def _query(dialect: str, table: KeyedTable, position: str, direction: str, salt: str) -> str:
    mark = '"' if dialect == POSTGRES else "`"
    key = [quoted(column, mark) for column in table.key]
    hashes = [_hash(dialect, key, KEY_DIGITS, salt)]
    hashes += [_hash(dialect, [*key, quoted(column, mark)], COLUMN_DIGITS, salt) for column in table.values]
    array = "json_build_array" if dialect == POSTGRES else "JSON_ARRAY"
    order = ", ".join(f"{column} {direction}" for column in key)
    row = f"{array}({position}, concat({', '.join(hashes)}))"
    return f"SELECT {row} FROM {table.name} ORDER BY {order} LIMIT {WINDOW_ROWS}"


def _hash(dialect: str, columns: Sequence[str], digits: int, salt: str) -> str:
    if dialect == POSTGRES:
        return f"left(md5('{salt}' || ROW({', '.join(columns)})::text), {digits})"
    # The inner hashes keep the columns' character sets from clashing.
    values = ", ".join(f"SHA2({column}, 256)" for column in columns)
    return f"LEFT(SHA2(CONCAT_WS('', '{salt}', {values}), 256), {digits})"


def windows_of(tables: Sequence[KeyedTable], rows: Iterable[Sequence[Any]]) -> list[tuple[Window, ...]]:
    """Parse the rows of `window_queries` into the windows of each table. Raises ValueError."""
    windows: list[tuple[dict[str, dict[str, str]], ...]] = [tuple({} for _ in table.directions) for table in tables]
    for number, end, hashes in checked(rows, list[tuple[int, int, str]]):
        if not (0 <= number < len(tables) and 0 <= end < len(windows[number])):
            raise ValueError("its client printed a row of an unknown table")
        starts = range(KEY_DIGITS, len(hashes), COLUMN_DIGITS)
        values = (hashes[start : start + COLUMN_DIGITS] for start in starts)
        windows[number][end][hashes[:KEY_DIGITS]] = dict(zip(tables[number].values, values, strict=True))
    return list(windows)
