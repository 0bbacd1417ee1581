"""Runs the recovery check after a test that has injected a fault.

If the budget accepts any result, it runs only after the teardown of the test's fixtures.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from pytest_swarm.analysis.audits.faults import RecoveryAudit
from pytest_swarm.analysis.budget import ANY, Budget, Verdict, breach_report
from pytest_swarm.analysis.metrics import UNRECOVERED_KEY, VIOLATIONS_KEY
from pytest_swarm.checks.faults.application import ApplicationCheck, check_errors
from pytest_swarm.checks.faults.check import add_recovery
from pytest_swarm.checks.faults.recovery import check_recovery, first_disturbance
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.measure.result import Location
from pytest_swarm.plugin.load import LoadRun, warn
from pytest_swarm.plugin.run import Run
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.runtime.one_line import one_line


class NotRecovered(AssertionError):
    """The swarm did not recover from the faults of a test that has no load."""


class RecoveryAfterTest:
    applied_keys = (UNRECOVERED_KEY,)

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
        self._has_checked = False

    @property
    def _limit(self) -> float | None:
        """A test may add a marker while it runs."""
        limit = self._budget().limit_of(UNRECOVERED_KEY)
        return None if limit == ANY else limit

    @property
    def _tolerates_surplus(self) -> bool:
        """A task too many harms no user, so only a named key or a search for any finding counts it."""
        budget = self._budget()
        return UNRECOVERED_KEY not in budget.limits and budget.defaults.get(VIOLATIONS_KEY, ANY) == ANY

    def after_pass(self) -> None:
        """Apply the budget key `unrecovered`. Raises BudgetBroken, or NotRecovered without a load."""
        __tracebackhide__ = True
        limit = self._limit
        if limit is None:
            self._is_due = True
            return
        if self._has_checked:
            return
        audit, run = self._check()
        verdict = Verdict(UNRECOVERED_KEY, limit, audit.count if audit else 0)
        if audit is None or verdict.is_kept:
            return
        self.has_failed = True
        if run is not None and run.breach is not None:
            raise run.breach
        accepting = f'To accept it: @pytest.mark.loss_budget({UNRECOVERED_KEY}="any")'
        raise NotRecovered(breach_report([verdict], f"{audit.explain()}\n{accepting}"))

    def after_failure(self, error: Exception) -> None:
        """If a load has broken its budget, add to the error whether its losses have outlasted the faults."""
        has_losses = any(run.breach is error and run.lost for run in self._runs() if isinstance(run, LoadRun))
        if has_losses and (limit := self._limit) is not None:
            audit, _ = self._check()
            self.has_failed = audit is not None and audit.count > limit

    def after_teardown(self) -> None:
        """Warn if the swarm does not recover from a test that has passed."""
        if not self._is_due:
            return
        audit, _ = self._check()
        if audit is not None and audit.discrepancies:
            warn(audit.explain(), self._location)

    def _check(self) -> tuple[RecoveryAudit | None, LoadRun | None]:
        """Return the audit, and the test's last load, whose verdict shows it."""
        runs = [run for run in self._runs() if isinstance(run, LoadRun)]
        audit = self._audit(runs[-1] if runs else None)
        self._has_checked = True
        if runs and (audit is not None or self._limit is not None):
            runs[-1].revise(add_recovery(runs[-1].result, audit))
        elif audit is not None and not audit.discrepancies:
            session_of(self._item.config).notes.append(f"{self._item.nodeid}: {audit.explain()}")
        return audit, runs[-1] if runs else None

    def _audit(self, run: LoadRun | None) -> RecoveryAudit | None:
        """Return None without a fault. Only a test that can fail by it is checked after a drain, and with requests."""
        is_required = self._limit is not None
        audit = check_recovery(self._cluster, self._earlier_operations, after_drains=is_required)
        if audit is None:
            return None
        if self._tolerates_surplus and all(each.is_surplus for each in audit.discrepancies):
            audit = replace(audit, discrepancies=(), tolerated=audit.discrepancies)
        if run is None or not is_required or audit.discrepancies:
            return audit
        disturbed = first_disturbance(self._cluster.operations[self._earlier_operations :])
        try:
            with self._cluster.progress.durations.of("recovery of the application"):
                application = ApplicationCheck(self._cluster, run.result, run.service, run.entrance, disturbed).run()
        except check_errors() as error:
            return replace(audit, not_checked=(*audit.not_checked, f"the requests, because {one_line(error)}"))
        return replace(audit, application=application)
