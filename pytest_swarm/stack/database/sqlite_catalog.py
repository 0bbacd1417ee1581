"""Reads the tables of a SQLite database.

Most migrations rebuild a table from new SQL, so nothing here depends on a constraint's name, quotes or spelling.
"""

from __future__ import annotations

import contextlib
import re
import sqlite3
from collections.abc import Collection, Iterator, Sequence

from pytest_swarm.stack.database.catalog import name_of
from pytest_swarm.stack.database.snapshot import CHECK, UNIQUE, Column, Constraint, Table

_TOKEN = re.compile(
    r"""--[^\n]*|/\*.*?\*/|('(?:[^']|'')*'|"(?:[^"]|"")*"|`[^`]*`|\[[^\]]*\]|\d+\.\d+|\w+|[<>!=|]+|\S)""", re.DOTALL
)
# SQLite enforces no length or range: a declared type only selects how values are converted.
_AFFINITIES = (("INT", "numeric"), ("CHAR|CLOB|TEXT", "text"), ("BLOB|^$", "blob"), ("REAL|FLOA|DOUB", "real"))
_TABLES = r"SELECT name, type, sql FROM sqlite_master WHERE type IN ('table', 'view') AND name NOT GLOB 'sqlite_*'"


def tables_in(connection: sqlite3.Connection) -> dict[str, Table]:
    """Raises sqlite3.Error."""
    tables = {}
    for name, kind, sql in connection.execute(_TABLES).fetchall():
        table = tables[name_of(name)] = Table(is_view=kind == "view")
        words = _words(sql, name)
        # A view or a virtual table may need a function or a module that only the application has.
        is_plain = kind == "table" and words[1] != "virtual"
        with contextlib.suppress(*(() if is_plain else (sqlite3.OperationalError,))):
            _fill(connection, name, words, table)
    return tables


def _fill(connection: sqlite3.Connection, name: str, words: Sequence[str], table: Table) -> None:
    rows = connection.execute("SELECT * FROM pragma_table_xinfo(?)", [name]).fetchall()
    indexes = connection.execute(
        'SELECT name, origin, partial FROM pragma_index_list(?) WHERE "unique"', [name]
    ).fetchall()
    has_key_index = any(origin == "pk" for _, origin, _ in indexes)
    for position, column, declared, is_not_null, default, is_key, is_generated in rows:
        is_row_id = bool(is_key) and not has_key_index
        has_default = is_row_id or bool(is_generated) or str(default or "NULL").upper() != "NULL"
        affinity = next((kind for pattern, kind in _AFFINITIES if re.search(pattern, declared.upper())), "numeric")
        table.columns[name_of(column)] = Column(affinity, is_row_id or not is_not_null, has_default, position)
        if is_row_id:
            table.constraints.append(_unique("PRIMARY KEY", [name_of(column)]))
    for index, _, is_partial in indexes:
        columns = [column for (column,) in connection.execute("SELECT name FROM pragma_index_info(?)", [index])]
        if is_partial or None in columns:
            (sql,) = connection.execute("SELECT sql FROM sqlite_master WHERE name = ?", [index]).fetchone()
            rest = _words(sql, name)
            table.constraints.append(_written(index, "partly unique", "UNIQUE", rest[rest.index("(") :], table.columns))
        else:
            table.constraints.append(_unique(index, [*map(name_of, columns)]))
    keys = connection.execute('SELECT id, "table", "from" FROM pragma_foreign_key_list(?)', [name]).fetchall()
    for key, parent in dict.fromkeys(row[:2] for row in keys):
        columns = [name_of(row[2]) for row in keys if row[0] == key]
        definition = f"FOREIGN KEY ({', '.join(columns)}) REFERENCES {name_of(parent).lower()}"
        table.constraints.append(
            Constraint(name_of(f"{name}_{columns[0]}_fkey"), "other", frozenset(columns), definition)
        )
    table.constraints += _checks(name, words, table.columns)


def _unique(name: str, columns: Sequence[str]) -> Constraint:
    return Constraint(name_of(name), UNIQUE, frozenset(columns), f"UNIQUE ({', '.join(columns)})")


def _checks(table: str, words: Sequence[str], columns: Collection[str]) -> Iterator[Constraint]:
    for start in (index for index in range(len(words) - 1) if list(words[index : index + 2]) == ["check", "("]):
        depth = 1
        end = start + 2
        while depth and end < len(words):
            depth += {"(": 1, ")": -1}.get(words[end], 0)
            end += 1
        name = words[start - 1] if words[start - 2] == "constraint" else f"{table}_check"
        yield _written(name, CHECK, "CHECK", words[start + 1 : end], columns)


def _written(name: str, kind: str, keyword: str, words: Sequence[str], columns: Collection[str]) -> Constraint:
    """Return a constraint that the catalog has only as SQL."""
    text = re.sub(r"(?<=[(-]) | (?=[),])", "", " ".join(words))
    own = frozenset(column for column in columns if column.lower() in words)
    return Constraint(name_of(name), kind, own, name_of(f"{keyword} {text}"))


def _words(sql: str, table: str) -> list[str]:
    """Split SQL into tokens. Names lose their case, their quotes and the table's name as a prefix."""
    words: list[str] = []
    for token in filter(None, _TOKEN.findall(sql)):
        if token == "." and words[-1:] == [table.lower()]:
            words.pop()
        else:
            words.append(token if token[0] == "'" else token.strip('"`[]').lower())
    return words
