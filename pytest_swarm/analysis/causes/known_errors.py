"""Errors whose text identifies a fault of the catalogue, wherever they are logged. Pure."""

from __future__ import annotations

import re

from pytest_swarm.analysis.causes.skew_causes import SkewCause

_PATTERNS = {
    # PostgreSQL, and MySQL's error 1615.
    SkewCause.CACHED_SCHEMA: re.compile(r"cached plan must not change|Prepared statement needs to be re-prepared"),
    # Go's database/sql and pgx.
    SkewCause.NULL_IN_ROWS: re.compile(r"converting NULL to \S+ is unsupported|cannot scan NULL into"),
}
_OF_ROWS = re.compile(
    # PostgreSQL, MySQL and SQLite.
    r"violat\w+ .*(?:constraint|row)|contains null values|could not create unique index|is duplicated"
    r"|invalid input syntax|value too long|out of range"
    r"|Duplicate entry|Invalid use of NULL|Data (?:truncated|too long)|Incorrect \w+ value"
    r"|constraint (?:fail|.* is violated)",
    re.IGNORECASE,
)


def rejects_rows(line: str) -> bool:
    """Whether a database has refused a statement because of the values in its rows."""
    return _OF_ROWS.search(line) is not None


def cause_of_error(line: str) -> SkewCause | None:
    return next((cause for cause, pattern in _PATTERNS.items() if pattern.search(line)), None)
