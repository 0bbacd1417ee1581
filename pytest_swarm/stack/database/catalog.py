"""The client commands that read a database's catalog, and the parser of their output. Pure.

Each row is a JSON array, so that no name can be mistaken for a separator. No query reads a row of the user's tables.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, TypeVar

import msgspec

from pytest_swarm.stack.database.logins import POSTGRES, DatabaseLogin
from pytest_swarm.stack.database.snapshot import Column, Constraint, Snapshot, Table
from swarm_loadgen.masking import printable

_END = '["end"]'
_SECONDS = 5
POSTGRES_LONG_QUERY = f"SET statement_timeout = '10min'; SET lock_timeout = '{_SECONDS}s'"
"""Precedes a query whose time grows with the database, so that only the limit of a whole reading ends it."""
_Row = TypeVar("_Row")
_LITERAL = re.compile(r"(?!NULL$|CURRENT_)[\w.-]*|'[^']*'", re.IGNORECASE)
"""A default that is the same in every row. MariaDB quotes a string, and MySQL does not."""

POSTGRES_DATABASES = """
SELECT json_build_array(datname) FROM pg_database
WHERE datallowconn AND NOT datistemplate AND has_database_privilege(oid, 'CONNECT')
"""
# Unlike information_schema, pg_catalog shows every table to every user. Partitions come and go without a release.
POSTGRES_CATALOG = """
WITH tables AS (
  SELECT c.oid, c.relkind IN ('v', 'm') AS is_view,
    CASE n.nspname WHEN 'public' THEN '' ELSE n.nspname || '.' END || c.relname AS name
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND NOT c.relispartition
    AND n.nspname !~ '^(pg_|information_schema$|_timescaledb)')
SELECT json_build_array('column', current_database(), t.name, a.attname,
  coalesce((SELECT 'enum(' || string_agg(quote_literal(enumlabel), ',' ORDER BY enumsortorder) || ')'
              || CASE y.typelem WHEN 0 THEN '' ELSE '[]' END
            FROM pg_enum WHERE enumtypid IN (y.oid, y.typelem)), format_type(a.atttypid, a.atttypmod)),
  NOT a.attnotnull, a.atthasdef OR a.attidentity <> '', a.attnum, t.is_view)
FROM tables t JOIN pg_attribute a ON a.attrelid = t.oid JOIN pg_type y ON y.oid = a.atttypid
WHERE a.attnum > 0 AND NOT a.attisdropped
UNION ALL
SELECT json_build_array('constraint', current_database(), t.name, c.conname,
  CASE c.contype WHEN 'c' THEN 'check' ELSE 'other' END,
  ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = t.oid AND attnum = ANY (c.conkey)),
  regexp_replace(pg_get_constraintdef(c.oid),
    '( DEFERRABLE| INITIALLY DEFERRED| NOT VALID| ON (UPDATE|DELETE) .*)+$', ''))
FROM tables t JOIN pg_constraint c ON c.conrelid = t.oid WHERE c.contype IN ('c', 'f', 'x') AND c.conislocal
  AND to_jsonb(c) ->> 'conenforced' IS DISTINCT FROM 'false'
UNION ALL
SELECT json_build_array('constraint', current_database(), t.name, c.relname,
  CASE WHEN i.indpred IS NULL AND i.indexprs IS NULL THEN 'unique' ELSE 'partly unique' END,
  ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = t.oid AND attnum = ANY (i.indkey)
    AND pg_index_column_has_property(c.oid, array_position(i.indkey::int2[], attnum) + 1, 'orderable')),
  regexp_replace(pg_get_indexdef(i.indexrelid), '^.* USING \\w+', 'UNIQUE'))
FROM tables t JOIN pg_index i ON i.indrelid = t.oid JOIN pg_class c ON c.oid = i.indexrelid WHERE i.indisunique
UNION ALL
SELECT json_build_array('constraint', current_database(), t.name, c.conname, 'check', ARRAY[a.attname],
  regexp_replace(replace(pg_get_constraintdef(c.oid), ' NOT VALID', ''), '\\mVALUE\\M', quote_ident(a.attname), 'g'))
FROM tables t JOIN pg_attribute a ON a.attrelid = t.oid JOIN pg_constraint c ON c.contypid = a.atttypid
WHERE NOT a.attisdropped
UNION ALL
SELECT json_build_array('constraint', current_database(), t.name, a.attname, 'generated', ARRAY[a.attname],
  'GENERATED ALWAYS')
FROM tables t JOIN pg_attribute a ON a.attrelid = t.oid
WHERE a.attnum > 0 AND NOT a.attisdropped AND (a.attidentity = 'a' OR to_jsonb(a) ->> 'attgenerated' <> '')
"""
_OWN = "NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')"
# Only MariaDB runs the first comment, and only MySQL the second.
MYSQL_CATALOG = f"""
SELECT JSON_ARRAY('column', c.table_schema, c.table_name, c.column_name, CAST(c.column_type AS CHAR),
  c.is_nullable = 'YES',
  COALESCE(c.column_default, 'NULL') <> 'NULL' OR c.extra LIKE '%auto_increment%' OR c.extra LIKE '%GENERATED%'
    OR (c.data_type = 'enum' AND c.is_nullable = 'NO'), c.ordinal_position,
  (c.table_schema, c.table_name) IN (SELECT table_schema, table_name FROM information_schema.views),
  c.character_set_name, IF(c.extra = '', CAST(c.column_default AS CHAR), NULL))
FROM information_schema.columns c WHERE c.table_schema {_OWN};
SELECT JSON_ARRAY('constraint', table_schema, table_name, index_name, 'unique', NULL,
  CONCAT('UNIQUE (`', GROUP_CONCAT(COALESCE(column_name, '?') ORDER BY seq_in_index SEPARATOR '`, `'), '`)'))
FROM information_schema.statistics WHERE non_unique = 0 AND table_schema {_OWN}
GROUP BY table_schema, table_name, index_name;
SELECT JSON_ARRAY('constraint', table_schema, table_name, constraint_name, 'other', NULL,
  CONCAT('FOREIGN KEY (`', GROUP_CONCAT(column_name ORDER BY ordinal_position SEPARATOR '`, `'), '`) REFERENCES ',
    MIN(referenced_table_name)))
FROM information_schema.key_column_usage WHERE referenced_table_name IS NOT NULL AND table_schema {_OWN}
GROUP BY table_schema, table_name, constraint_name;
SELECT '' FROM DUAL WHERE FALSE
/*M!100310 UNION ALL SELECT JSON_ARRAY('constraint', constraint_schema, table_name, constraint_name, 'check', NULL,
  CONCAT('CHECK (', check_clause, ')')) FROM information_schema.check_constraints WHERE constraint_schema {_OWN} */
/*!80016 UNION ALL SELECT JSON_ARRAY('constraint', t.table_schema, t.table_name, t.constraint_name, 'check', NULL,
  CONCAT('CHECK ', c.check_clause)) FROM information_schema.table_constraints t
  JOIN information_schema.check_constraints c USING (constraint_schema, constraint_name)
  WHERE t.constraint_type = 'CHECK' AND t.enforced = 'YES' AND t.table_schema {_OWN} */
"""


class _ColumnRow(msgspec.Struct, array_like=True, tag="column"):
    database: object
    table: object
    name: object
    declared: object
    is_nullable: bool | None
    has_default: bool | None
    position: int
    is_view: bool | None
    character_set: str | None = None
    default: str | None = None
    """Only MySQL and MariaDB report the character set and the default."""


class _ConstraintRow(msgspec.Struct, array_like=True, tag="constraint"):
    database: object
    table: object
    name: object
    kind: str
    columns: list[object] | None
    """None if they are in the definition."""
    definition: object


def client_command(
    dialect: str, client: str, login: DatabaseLogin, port: int | None, *queries: str
) -> tuple[list[str], dict[str, str]]:
    """Return the arguments and the environment. Without a `port`, the client uses its default socket.

    The password is in the environment, because the engine's events show the arguments. Without `queries`, the caller
    adds the arguments that say what to run.
    """
    end = f"SELECT '{_END}'"
    if dialect == POSTGRES:
        environment = {
            "PGUSER": login.user,
            "PGPASSWORD": login.password,
            "PGDATABASE": login.database or "postgres",
            "PGCONNECT_TIMEOUT": str(_SECONDS),
            "PGCLIENTENCODING": "UTF8",
            "PGOPTIONS": f"-c statement_timeout={_SECONDS}s -c default_transaction_read_only=on",
            "PGHOST": "127.0.0.1" if port else "",
            "PGHOSTADDR": "",
        } | ({"PGPORT": str(port)} if port else {})
        script = ["-v", "ON_ERROR_STOP=1", *(word for query in (*queries, end) for word in ("-c", query))]
        return [client, "-XAtw", *(script if queries else ())], environment
    address = ["--protocol=tcp", "--host=127.0.0.1", f"--port={port}"] if port else ["--host=localhost"]
    options = ["-BN", f"--connect-timeout={_SECONDS}", "--default-character-set=utf8mb4", f"--user={login.user}"]
    script = ["-r", "-e", "; ".join([*queries, end])] if queries else []
    return [client, *options, *address, *script], {"MYSQL_PWD": login.password}


def rows_of(output: str) -> list[list[Any]] | None:
    """Return the rows, or None if the output is incomplete. Raises ValueError."""
    lines = [line for line in output.split("\n") if line.startswith("[")]
    return [json.loads(line) for line in lines[:-1]] if lines[-1:] == [_END] else None


def checked(rows: Iterable[Sequence[Any]], shape: type[list[_Row]]) -> list[_Row]:
    """Convert the rows to `shape`. Raises ValueError with a position only, because a value may be confidential."""
    try:
        return msgspec.convert(list(rows), shape, strict=False)
    except msgspec.ValidationError as error:
        position = str(error).rpartition(" - at ")[2]
        raise ValueError(f"its client printed an unexpected value at {position}") from None


def snapshot_of(rows: Iterable[Sequence[Any]]) -> Snapshot:
    """Build the tables from the rows of the catalog queries. Raises ValueError."""
    databases: dict[str, dict[str, Table]] = defaultdict(dict)
    for row in checked(rows, list[_ColumnRow | _ConstraintRow]):
        table = databases[name_of(row.database)].setdefault(name_of(row.table), Table())
        if isinstance(row, _ColumnRow):
            table.columns[name_of(row.name)] = _column_of(row)
            table.is_view = bool(row.is_view)
        else:
            table.constraints.append(_constraint_of(row))
    return dict(databases)


def _column_of(row: _ColumnRow) -> Column:
    is_constant = row.default is not None and _LITERAL.fullmatch(row.default) is not None
    character_set = name_of(row.character_set or "")
    return Column(
        name_of(row.declared), bool(row.is_nullable), bool(row.has_default), row.position, character_set, is_constant
    )


def _constraint_of(row: _ConstraintRow) -> Constraint:
    columns = re.findall(r"`([^`]+)`", str(row.definition)) if row.columns is None else row.columns
    return Constraint(name_of(row.name), row.kind, frozenset(map(name_of, columns)), name_of(row.definition))


def name_of(value: object) -> str:
    """Return a name or a definition as one printable line."""
    return " ".join(printable(str(value)).split())
