"""Prints the first confirmed problem of a release while the check goes on."""

from __future__ import annotations

import dataclasses

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.checks.release.schedules.side_by_side.explainers.problems import skew_harms
from pytest_swarm.runtime.console import Console
from pytest_swarm.verdict.counts import total
from pytest_swarm.verdict.wording import Versions


@dataclasses.dataclass
class FirstProblem:
    """Later combinations refine the cause, so this states only what has failed, and where."""

    console: Console
    budget: Budget
    stops: bool
    is_printed: bool = False

    def __call__(self, audits: Audits) -> bool:
        """Return whether the check should stop."""
        skew = audits.skew
        replay = audits.replay
        if not (skew and replay and skew.problems):
            return False
        harms = skew_harms(audits, Versions((replay.old,), (replay.new,)), self.budget)
        if not self.budget.broken_by(*total(count for harm in harms for count in harm.counts)):
            return False
        if not self.is_printed:
            first = skew.problems[0]
            routes = (failure for failure in replay.failures if f"{failure.method} {failure.route}" in first.routes)
            tests = (f"{test.name}: {test.message}" for test in first.tests)
            what = [*routes, *tests, *first.errors, first.message][0]
            self.console.alert(f"failure {first.combinations[0].describe('old', 'new')}: {what}")
            self.is_printed = True
        return self.stops
