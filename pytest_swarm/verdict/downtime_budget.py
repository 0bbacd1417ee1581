"""Writes the budget line that accepts a downtime. Pure."""

from __future__ import annotations

import math
import shlex
from collections.abc import Mapping

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.outcome import Measured

_MARGIN = 1.5
_STEP_SECONDS = 5


def line_that_accepts(downtimes: Mapping[str, float], run: Measured, dialect: Dialect) -> str:
    """Return a comment, and the run's budget with a margin above these seconds, in the form in which it was set."""
    limits = Budget.of({"downtime": {name: limit_with_margin(seconds) for name, seconds in downtimes.items()}})
    if dialect.is_command:
        return f"# to accept the downtime\n--loss-budget {shlex.quote(limits.over(run.budget).as_option())}"
    if run.budget.limits and not run.marked_budget.limits:
        where = "as the loss budget of the ini file, the option or the action"
        return f"# to accept the downtime, {where}\n{limits.over(run.budget).as_option()}"
    marked = limits.over(run.marked_budget if run.budget.limits else Budget({"lost": 0}))
    return f"# to accept the downtime, on the test\n@pytest.mark.loss_budget({marked.as_keywords()})"


def limit_with_margin(seconds: float) -> int:
    """Return a limit for a measured downtime, which a slower machine keeps too."""
    return _STEP_SECONDS * math.ceil((_MARGIN * seconds + _STEP_SECONDS) / _STEP_SECONDS)
