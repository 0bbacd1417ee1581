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


def cause_of_error(line: str) -> SkewCause | None:
    return next((cause for cause, pattern in _PATTERNS.items() if pattern.search(line)), None)
