"""Runs the phases of a history's item, and of its attempts.

Each attempt is a new item of the same test, with new fixtures, which no report mentions.
"""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

import pytest

from pytest_swarm.measure.failure_causes import FailureCause
from pytest_swarm.plugin.search.causes import causes_of


class AttemptOutcome(NamedTuple):
    has_passed: bool
    causes: list[FailureCause]
    teardown: pytest.TestReport


OUTCOME_KEY = pytest.StashKey[AttemptOutcome]()


def run_attempt(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """Run the item without reporting it, and leave its outcome in its stash."""
    setup, _ = run_phase(item, "setup")
    error = run_phase(item, "call")[1] if setup.passed else None
    causes = causes_of(item, error)
    teardown, _ = run_phase(item, "teardown", nextitem)
    item.stash[OUTCOME_KEY] = AttemptOutcome(setup.passed and error is None, causes, teardown)


def run_phase(
    item: pytest.Item, phase: Literal["setup", "call", "teardown"], nextitem: pytest.Item | None = None
) -> tuple[pytest.TestReport, BaseException | None]:
    hook = getattr(item.ihook, f"pytest_runtest_{phase}")
    arguments = {"item": item, "nextitem": nextitem} if phase == "teardown" else {"item": item}
    call = pytest.CallInfo.from_call(lambda: hook(**arguments), phase, (pytest.exit.Exception, KeyboardInterrupt))
    report = item.ihook.pytest_runtest_makereport(item=item, call=call)
    return report, call.excinfo.value if call.excinfo else None


def copy_of(item: pytest.Function) -> pytest.Function:
    """Return a new item, because each can run only once. A second collection might yield other parameters."""
    # Subtests report themselves through their item's hooks. Other plugins have their own classes of items.
    unreported: Any = type(type(item).__name__, (type(item),), {"ihook": _HooksWithoutReports(item.ihook)})
    copy: pytest.Function = unreported.from_parent(
        item.parent,
        name=item.name,
        callspec=item.callspec,
        fixtureinfo=item._fixtureinfo,
        keywords=dict(item.keywords),
        originalname=item.originalname,
    )
    copy.own_markers[:] = item.own_markers
    return copy


class _HooksWithoutReports:
    def __init__(self, hooks: object) -> None:
        self._hooks = hooks

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Drop the report."""

    def __getattr__(self, name: str) -> Any:
        return getattr(self._hooks, name)
