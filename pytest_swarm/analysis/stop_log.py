"""Reads what a task's log and command say about its stop. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_swarm.analysis.log_errors import failures_in, readable
from swarm_loadgen.ids import without_ids

SLOW_EXIT_SECONDS = 2.0
"""How long a program may take to exit although it waits for nothing. Only a longer wait shows a timeout."""
TIMEOUT_OPTION = re.compile(r"\S*(?:grace|shutdown|mercy|drain)\S*?[= ](\d+(?:\.\d+)?)s?(?!\S)", re.IGNORECASE)
SHUTDOWN_TIMEOUT = re.compile(r"(?i)^(?=.*\b(shut ?down|graceful|drain)).*(timed out|(timeout|deadline).*exceeded)")
CLOSED_POOL = re.compile(r"(?i)(?:(?:pool|datasource).{0,60}|database |client )(?:is|has been) closed|closed pool")


def error_at_stop(log: Sequence[tuple[float, str]], signalled: float) -> str:
    """Return the unmasked error that is new since the signal, or "". A timeout precedes the errors that it causes."""
    usual = {without_ids(each.text) for each in failures_in([text for time, text in log if time < signalled])}
    lines = [text for time, text in log if time >= signalled]
    errors = [each.quote for each in failures_in(lines) if without_ids(each.text) not in usual]
    telling = [*map(readable, filter(SHUTDOWN_TIMEOUT.search, lines)), *filter(CLOSED_POOL.search, errors)]
    return next(iter([*telling, *errors]), "")
