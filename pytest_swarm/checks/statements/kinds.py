"""Decides what the replay does with each kind of statement. Pure."""

from __future__ import annotations

import enum
import re
from collections.abc import Collection

from pytest_swarm.checks.statements.shapes import Shape


class SqlKind(enum.IntEnum):
    BEGIN = enum.auto()
    COMMIT = enum.auto()
    ROLLBACK = enum.auto()
    SAVEPOINT = enum.auto()
    SETTING = enum.auto()
    REBUILD = enum.auto()
    """Drops or creates the application's tables. The replay continues on a new copy."""
    HOUSEKEEPING = enum.auto()
    """Replayed, but not judged."""
    SETUP = enum.auto()
    """Changes or reads the schema, or has no effect on any table."""
    UNSAFE = enum.auto()
    """Waits, or reaches beyond the copy."""
    QUERY = enum.auto()
    UNKNOWN = enum.auto()


_PATTERNS = {
    SqlKind.BEGIN: r"BEGIN\b(?! NOT)|START TRANSACTION",
    SqlKind.SAVEPOINT: r"SAVEPOINT|RELEASE|ROLLBACK (?:\w+ )?TO ",
    SqlKind.COMMIT: r"COMMIT|END\b",
    SqlKind.ROLLBACK: r"ROLLBACK|ABORT",
    SqlKind.UNSAFE: r"SET (?:PASSWORD|.*\b(?:GLOBAL|PERSIST\w*))\b|.*\bINTO (?:OUT|DUMP)FILE\b"
    r"|.*(?<!INTO )\b(?:pg_sleep\w*|sleep|pg_\w+_backend|dblink\w*) ?\(",
    SqlKind.SETTING: r"SET (?!TRANSACTION |STATEMENT )|RESET (?!MASTER|BINARY|SLAVE|REPLICA)"
    r"|SELECT [\w.]*set_config ?\(",
    SqlKind.REBUILD: r"(?:CREATE|DROP) DATABASE |DROP SCHEMA ",
    SqlKind.HOUSEKEEPING: r"SELECT [\w.]*setval ?\(|ALTER SEQUENCE \S+ RESTART|ALTER TABLE \S+ AUTO_INCREMENT\b",
    # The last is the query with which a cleanup, such as Laravel's, checks every table for rows.
    SqlKind.SETUP: r"(?:CREATE|ALTER|DROP|RENAME|COMMENT|GRANT|REVOKE|SHOW|DESC|DESCRIBE|ANALYZE|VACUUM|DISCARD|NOTIFY"
    r"|(?:UN)?LISTEN|SET TRANSACTION)\b|.*\b(?:information_schema|performance_schema"
    r"|pg_(?:attribute|class|constraint|index|namespace|type))\b"
    r"|SELECT EXISTS ?\(SELECT [*?] FROM [^ ()]+\)(?: AS \S+)?$",
    SqlKind.QUERY: r"[( ]*(?:SELECT|WITH|TABLE|VALUES|INSERT|REPLACE|UPDATE|DELETE|MERGE|TRUNCATE|CALL|DO|REFRESH"
    r"|EXPLAIN|(?:UN)?LOCK|PREPARE(?! TRANSACTION)|EXECUTE|DEALLOCATE|DECLARE|FETCH|MOVE|CLOSE|SET STATEMENT)\b",
}
"""The pattern of each kind. The first match counts."""
_KINDS = {kind: re.compile(pattern, re.IGNORECASE) for kind, pattern in _PATTERNS.items()}
_DEFINITION = re.compile(r"(?:CREATE|DROP) (?:\w+ ){0,3}?(?:TABLE|VIEW) (?:IF (?:NOT )?EXISTS )?([^ (]+)", re.I)
_TEMPORARY = re.compile(r"\w+ (?:\w+ ){0,2}TEMP(?:ORARY)? ", re.IGNORECASE)


def kind_of(shape: Shape, tables: Collection[str]) -> SqlKind:
    """Classify a statement. `tables` are the application's, unqualified. A test may create and drop others."""
    if definition := _DEFINITION.match(shape.text):
        named = shape if shape.verb == "DROP" else Shape(definition[1])
        if _TEMPORARY.match(shape.text) or not any(name in tables for _, name in named.names()):
            return SqlKind.QUERY if shape.sources else SqlKind.HOUSEKEEPING
        is_rebuilt = " TABLE " in definition[0].upper() and " IF NOT " not in definition[0].upper()
        return SqlKind.REBUILD if is_rebuilt else SqlKind.SETUP
    return next((kind for kind, pattern in _KINDS.items() if pattern.match(shape.text)), SqlKind.UNKNOWN)
