"""Runs the recovery check after a test that has injected a fault.

Like the shutdown check, it runs after the teardown of the test's fixtures, unless it can fail the test.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm.analysis.audits.faults import RecoveryAudit
from pytest_swarm.analysis.budget import UNRECOVERED_KEY, Budget, Verdict, breach_report
from pytest_swarm.checks.faults.check import add_recovery
from pytest_swarm.checks.faults.recovery import check_recovery
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.measure.result import Location
from pytest_swarm.plugin.load import LoadRun, warn
from pytest_swarm.plugin.run import Run
from pytest_swarm.plugin.stash import session_of


class NotRecovered(AssertionError):
    """The swarm did not recover from the faults of a test that has no load."""


class RecoveryAfterTest:
    def __init__(
        self,
        item: pytest.Item,
        cluster: Cluster,
        runs: Callable[[], list[Run]],
        budget: Callable[[], Budget],
        location: Location,
    ) -> None:
        self.has_failed = False
        self._item = item
        self._cluster = cluster
        self._earlier_operations = len(cluster.operations)
        self._runs = runs
        self._budget = budget
        self._location = location
        self._is_due = False

    @property
    def _limit(self) -> float | None:
        """A test may add a marker while it runs."""
        budget = self._budget()
        return budget.limits.get(UNRECOVERED_KEY, budget.implied.get(UNRECOVERED_KEY))

    def after_pass(self) -> None:
        """Apply the budget key `unrecovered`. Raises BudgetBroken, or NotRecovered without a load."""
        __tracebackhide__ = True
        limit = self._limit
        if limit is None:
            self._is_due = True
            return
        audit, run = self._check()
        verdict = Verdict(UNRECOVERED_KEY, limit, len(audit.discrepancies) if audit else 0)
        if audit is None or verdict.is_kept:
            return
        self.has_failed = True
        if run is not None and run.breach is not None:
            raise run.breach
        raise NotRecovered(breach_report([verdict], audit.explain()))

    def after_teardown(self) -> None:
        """Warn if the swarm does not recover from a test that has passed."""
        if not self._is_due:
            return
        audit, _ = self._check()
        if audit is not None and audit.discrepancies:
            warn(f"{audit.explain()}\nThe budget key {UNRECOVERED_KEY}=0 makes this a failure.", self._location)

    def _check(self) -> tuple[RecoveryAudit | None, LoadRun | None]:
        """Return the audit, and the test's last load, whose verdict shows it."""
        audit = check_recovery(self._cluster, self._earlier_operations)
        runs = [run for run in self._runs() if isinstance(run, LoadRun)]
        if runs and (audit is not None or self._limit is not None):
            runs[-1].revise(add_recovery(runs[-1].result, audit))
        elif audit is not None and not audit.discrepancies:
            session_of(self._item.config).notes.append(f"{self._item.nodeid}: {audit.explain()}")
        return audit, runs[-1] if runs else None
