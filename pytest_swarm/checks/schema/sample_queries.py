"""The queries that sample the rows of a server's tables, and the parser of their fingerprints. Pure.

A sample has the rows whose keys have the lowest hashes. So it covers the whole table, and each reading has the same
rows, also in a copy of the table.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from pytest_swarm.checks.schema.fingerprints import FEWEST_ROWS, VALUE_LENGTH, Row, quoted
from pytest_swarm.checks.schema.row_counts import Count
from pytest_swarm.stack.database.catalog import checked
from pytest_swarm.stack.database.logins import POSTGRES

_COMMAND_LENGTH = 40_000  # Linux limits an argument, and a variable, to 128 kB


def sample_queries(dialect: str, tables: Sequence[Count], size: int) -> Iterator[list[str]]:
    """Yield the queries for one command at a time. They return the values in hexadecimal."""
    queries: list[str] = []
    for number, table in enumerate(tables):
        if sum(map(len, queries)) > _COMMAND_LENGTH:
            yield queries
            queries = []
        queries += _queries(dialect, table, number, size)
    if queries:
        yield queries


def _queries(dialect: str, table: Count, number: int, size: int) -> Iterator[str]:
    mark = '"' if dialect == POSTGRES else "`"
    columns = [quoted(column, mark) for column in table.columns]
    key = [quoted(column, mark) for column in table.key]
    if dialect == POSTGRES:
        values = ", ".join(f"encode(convert_to(left({each}::text, {VALUE_LENGTH}), 'UTF8'), 'hex')" for each in columns)
        select = f"json_build_array({number}, side, ARRAY[{values}])"
        rank = f"hashtext(concat_ws(',', {', '.join(key or columns[:1])}))"
    else:
        values = ", ".join(f"HEX(LEFT(CAST({each} AS BINARY), {VALUE_LENGTH}))" for each in columns)
        select = f"JSON_ARRAY({number}, side, JSON_ARRAY({values}))"
        rank = f"CRC32(CONCAT_WS(',', {', '.join(f'CAST({each} AS BINARY)' for each in key or columns[:1])}))"
    orders = [f"{', '.join([rank, *key])} LIMIT {size}"]
    if key and (table.rows or 0) >= size:
        orders.append(f"{', '.join(f'{column} DESC' for column in key)} LIMIT {FEWEST_ROWS}")
    for side, order in enumerate(orders):
        row = select.replace("side", str(side), 1)
        if dialect == POSTGRES:  # or else it converts the values of all rows before it sorts them
            yield f"SELECT {row} FROM (SELECT * FROM {table.sql_name} ORDER BY {order}) sampled"
        else:
            yield f"SELECT {row} FROM {table.sql_name} ORDER BY {order}"


def with_samples(tables: Sequence[Count], rows: Iterable[Sequence[Any]], size: int) -> list[Count]:
    """Add the rows of `sample_queries`, after their values were hashed, to their tables. Raises ValueError."""
    found: dict[tuple[int, int], list[Row]] = defaultdict(list)
    for number, side, values in checked(rows, list[tuple[int, int, list[str | None]]]):
        if not 0 <= number < len(tables):
            raise ValueError("its client printed a row of an unknown table")
        cells = zip(tables[number].columns, values, strict=True)
        found[number, side].append({column: value for column, value in cells if value})
    return [
        table.with_rows(found[number, 0], found[number, 1] if len(found[number, 0]) >= size else None)
        for number, table in enumerate(tables)
    ]
