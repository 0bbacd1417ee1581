"""Writes the budget line that accepts a problem. Pure."""

from __future__ import annotations

import math
import re
import shlex
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.budget import ANY, Budget, Verdict
from pytest_swarm.analysis.causes.exceptions import exception_kind
from pytest_swarm.analysis.metrics import (
    ERRORS_KEY,
    OF_LOSSES,
    REFUSED_KEY,
    ROLLBACK_KEY,
    ROUTES_KEY,
    TESTS_KEY,
    loss_key,
    subject_key,
)
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.claims import Draft, Rank
from pytest_swarm.verdict.outcome import Measured

_MARGIN = 1.5
_STEP_SECONDS = 5
_WORD = re.compile(r"(?:(?:[a-z]\w*\.)+(?=[A-Z]))?([^\W\d_]\w*)")
"""A class is named without its package, which would leave no room for the message."""
_WORDS_IN_A_NAME = 12
_SAME_IN_EVERY_RUN = (ROLLBACK_KEY, REFUSED_KEY, ROUTES_KEY, TESTS_KEY)
"""The other counts depend on timing, so a line with today's count would fail tomorrow."""


def accepting_line(draft: Draft, run: Measured, dialect: Dialect) -> str:
    """Return the line that accepts a problem, or "" if that has failed a step, or a limit that the user has set."""
    keys = judging_keys(draft, run.budget) | ({"lost", *OF_LOSSES} if draft.losses else set())
    broken = [verdict for verdict in run.broken if verdict.key in keys]
    is_refused = draft.has_failed_step or any(verdict.key in run.budget.limits for verdict in broken)
    if is_refused or draft.acceptance:
        return ""
    limits: dict[str, float] = {}
    for verdict in broken:
        names = [key for key in _own_keys(draft, verdict.key) if key not in run.budget.limits]
        limits |= _without_names([verdict]) if verdict.key in names else dict.fromkeys(names, ANY)
    return _line(Budget(limits), run, dialect)


def judging_keys(draft: Draft, budget: Budget) -> set[str]:
    """Return the keys of the verdicts that decide on a problem, apart from its losses."""
    return {budget.key_for(key, subject) for key in draft.keys for subject in draft.subjects(key)}


def error_name(line: str, budget: Budget) -> str:
    """Return the subject of a logged error: its first words, or those of its words that the budget names."""
    words = _WORD.findall(exception_kind(line))
    text = f" {' '.join(words)} "
    named = (name for name in budget.subjects(ERRORS_KEY) if f" {' '.join(_WORD.findall(name))} " in text)
    return next(named, " ".join(words[:_WORDS_IN_A_NAME]))


def _own_keys(draft: Draft, key: str) -> list[str]:
    """Return the narrowest keys that accept a problem's part of a metric. A faulty stop loses requests of any route."""
    if key == "lost" and draft.rank is Rank.RELEASE:
        of_routes = [subject_key(key, route) for route in draft.subjects(ROUTES_KEY) if route]
        return sorted({*of_routes, *(loss_key(entry.record) for entry in draft.losses)})
    return [subject_key(key, subject) for subject in draft.subjects(key)]


def _without_names(broken: Sequence[Verdict]) -> dict[str, float]:
    return {each.key: (each.seen or 0) if each.key in _SAME_IN_EVERY_RUN else ANY for each in broken}


def line_for(broken: Sequence[Verdict], run: Measured, dialect: Dialect) -> str:
    return _line(Budget(_without_names(broken)), run, dialect)


def _line(limits: Budget, run: Measured, dialect: Dialect) -> str:
    """Markers add up, whereas an option replaces an earlier one."""
    if not limits.limits:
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
