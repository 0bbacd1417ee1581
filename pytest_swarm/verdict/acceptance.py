"""Writes the budget line that accepts a problem. Pure."""

from __future__ import annotations

import math
import shlex
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.budget import (
    ANY,
    OF_LOSSES,
    REFUSED_KEY,
    ROLLBACK_KEY,
    ROUTES_KEY,
    TESTS_KEY,
    Budget,
    Verdict,
)
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.claims import Draft
from pytest_swarm.verdict.outcome import Measured

_MARGIN = 1.5
_STEP_SECONDS = 5
_SAME_IN_EVERY_RUN = (ROLLBACK_KEY, REFUSED_KEY, ROUTES_KEY, "routes_rejected", TESTS_KEY)
"""The other counts depend on timing, so a line with today's count would fail tomorrow."""


def accepting_line(draft: Draft, run: Measured, dialect: Dialect) -> str:
    """Return the line that accepts a problem, or "" if that has failed a step, or a limit that the user has set."""
    keys = draft.keys | ({"lost", *OF_LOSSES} if draft.losses else set())
    broken = [verdict for verdict in run.broken if verdict.key in keys]
    is_refused = draft.has_failed_step or any(verdict.key in run.budget.limits for verdict in broken)
    return "" if is_refused or draft.acceptance else line_for(broken, run, dialect)


def line_for(broken: Sequence[Verdict], run: Measured, dialect: Dialect) -> str:
    """Markers add up, whereas an option replaces an earlier one."""
    limits = Budget({each.key: (each.seen or 0) if each.key in _SAME_IN_EVERY_RUN else ANY for each in broken})
    if not broken:
        return ""
    if dialect.is_command:
        return f"--loss-budget {shlex.quote(limits.over(run.budget).as_option())}"
    return f"@pytest.mark.loss_budget({limits.as_keywords()})"


def line_that_accepts(downtimes: Mapping[str, float], run: Measured, dialect: Dialect) -> str:
    """Return a comment, and the run's budget with a margin above these seconds, in the form in which it was set."""
    limits = Budget.of({"downtime": {name: limit_with_margin(seconds) for name, seconds in downtimes.items()}})
    if dialect.is_command:
        return f"# to accept the downtime\n--loss-budget {shlex.quote(limits.over(run.budget).as_option())}"
    if run.budget.limits and not run.marked_budget.limits:
        where = "as the loss budget of the ini file, the option or the action"
        return f"# to accept the downtime, {where}\n{limits.over(run.budget).as_option()}"
    marked = limits.over(run.marked_budget)
    return f"# to accept the downtime, on the test\n@pytest.mark.loss_budget({marked.as_keywords()})"


def limit_with_margin(seconds: float) -> int:
    """Return a limit for a measured downtime, which a slower machine keeps too."""
    return _STEP_SECONDS * math.ceil((_MARGIN * seconds + _STEP_SECONDS) / _STEP_SECONDS)
