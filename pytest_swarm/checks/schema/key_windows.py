"""The queries that fingerprint the rows at both ends of a table's primary key. Pure.

An index finds those rows at once, however large the table is. The server returns only salted hashes, and no value.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pytest_swarm.stack.database.catalog import checked
from pytest_swarm.stack.database.logins import POSTGRES

WINDOW_ROWS = 300
_MAX_COLUMNS = 12
_KEY_DIGITS = 12
_COLUMN_DIGITS = 3
_QUERIES_PER_COMMAND = 40  # a command's arguments have a limited length

Window = Mapping[str, Mapping[str, str]]
"""The hash of each column's value, by the hash of the row's key, from one end of the table inwards."""


class KeyedTable(NamedTuple):
    """`name` is as the server's SQL needs it. The columns are not quoted."""

    name: str
    key: Sequence[str]
    columns: Sequence[str]
    rows: int

    @property
    def values(self) -> list[str]:
        """The columns that show whether a row has been replaced by another with its key."""
        return [column for column in self.columns if column not in self.key][:_MAX_COLUMNS]

    @property
    def directions(self) -> tuple[str, ...]:
        return ("ASC", "DESC") if self.rows >= WINDOW_ROWS else ("ASC",)


def quoted(name: str, mark: str = '"') -> str:
    return mark + name.replace(mark, 2 * mark) + mark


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
    hashes = [_hash(dialect, key, _KEY_DIGITS, salt)]
    hashes += [_hash(dialect, [*key, quoted(column, mark)], _COLUMN_DIGITS, salt) for column in table.values]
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


def hashes_of(key: Sequence[object], values: Iterable[object], salt: str) -> str:
    """Hash a row that was read from a file, in the form in which a server returns it."""

    def digest(*parts: object) -> str:
        return hashlib.sha256(repr((salt, *parts)).encode()).hexdigest()

    return digest(*key)[:_KEY_DIGITS] + "".join(digest(*key, value)[:_COLUMN_DIGITS] for value in values)


def windows_of(tables: Sequence[KeyedTable], rows: Iterable[Sequence[Any]]) -> list[tuple[Window, ...]]:
    """Parse the rows of `window_queries` into the windows of each table. Raises ValueError."""
    windows: list[tuple[dict[str, dict[str, str]], ...]] = [tuple({} for _ in table.directions) for table in tables]
    for number, end, hashes in checked(rows, list[tuple[int, int, str]]):
        if not (0 <= number < len(tables) and 0 <= end < len(windows[number])):
            raise ValueError("its client printed a row of an unknown table")
        starts = range(_KEY_DIGITS, len(hashes), _COLUMN_DIGITS)
        values = (hashes[start : start + _COLUMN_DIGITS] for start in starts)
        windows[number][end][hashes[:_KEY_DIGITS]] = dict(zip(tables[number].values, values, strict=True))
    return list(windows)
