"""Runs the shutdown check for a test, as late as possible, so that the test cannot observe it.

A check that can decide or explain a failure runs as soon as the test's function has ended, because pytest reports any
later failure as an error. Any other runs after the teardown of the test's fixtures.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.budget import Budget, Verdict, breach_report
from pytest_swarm.analysis.metrics import ABANDONED_KEY
from pytest_swarm.analysis.sample import is_sample
from pytest_swarm.checks.shutdown.after_loads import ShutdownAfterLoads, StopTarget
from pytest_swarm.checks.shutdown.check import add_audit, has_confirmed_fault, is_judged
from pytest_swarm.checks.shutdown.earlier import EarlierChecks
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.measure.result import Location
from pytest_swarm.plugin.load import LoadRun, warn
from pytest_swarm.plugin.run import Run
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.report.junit import shutdown_properties
from pytest_swarm.report.model import ShutdownSummary
from pytest_swarm.verdict.outcome import is_limited

_WARNINGS_KEY = pytest.StashKey[dict[str, tuple[str, Location]]]()
"""The first warning of each fault."""
_EARLIER_KEY = pytest.StashKey[EarlierChecks]()


class ShutdownAfterTest:
    """The shutdown checks of one test. The `lasting` services belong to fixtures with a wider scope."""

    def __init__(
        self,
        item: pytest.Item,
        swarm: Swarm,
        lasting: Collection[Service],
        runs: Callable[[], list[Run]],
        budget: Callable[[], Budget],
        *,
        is_turned_off: bool,
    ) -> None:
        self._item = item
        self._session = session_of(item.config)
        self._swarm = swarm
        self._runs = runs
        self._budget = budget
        earlier = item.config.stash.setdefault(_EARLIER_KEY, EarlierChecks())
        self._check = ShutdownAfterLoads(swarm, is_turned_off=is_turned_off, lasting=lasting, earlier=earlier)
        self._checked: list[LoadRun] = []
        self._has_passed = False

    @property
    def explicit_checks(self) -> list[ShutdownAudit]:
        """The results of `Service.check_shutdown` in this test and its fixtures."""
        # A project may override the fixture `swarm` with something else.
        return getattr(self._swarm, "shutdown_checks", [])

    @property
    def applied_keys(self) -> tuple[str, ...]:
        return (ABANDONED_KEY,) if self.explicit_checks else ()

    def after_pass(self) -> None:
        """Apply the budget key `abandoned`. Raises BudgetBroken."""
        __tracebackhide__ = True
        for run in self._pending():
            if self._may_fail(run):
                self._add_result(run)
        _require_kept(self._checked)
        for audit in self.explicit_checks:
            verdict = self._verdict_on(audit)
            if verdict is not None and not verdict.is_kept:
                lines = [audit.explain()]
                if ABANDONED_KEY not in self._budget().limits:
                    lines.append(f'To accept it: @pytest.mark.loss_budget({ABANDONED_KEY}="any")')
                pytest.fail(breach_report([verdict], "\n".join(lines)), pytrace=False)
        self._has_passed = True

    def after_failure(self, error: Exception) -> None:
        """If stopping tasks broke a load's budget, add to the error whether the new version would do the same."""
        for run in self._pending():
            has_lost_at_stops = any(cause.stopped_images for cause in run.result.inferred)
            if run.breach is not error or _is_new_version_down(run):
                continue
            if has_lost_at_stops or self._may_fail(run):
                self._add_result(run, target=StopTarget.COPY)

    def after_teardown(self) -> None:
        """Test the loads that are left, and report the results of `Service.check_shutdown`.

        Raises BudgetBroken for a load that ended in the teardown of a fixture.
        """
        __tracebackhide__ = True
        runs = self._pending()
        for run in runs:
            self._add_result(run, obstacle=self._obstacle_after_teardown())
        for run in self._checked if self._has_passed else ():
            checked = run.result.audits.shutdown
            for audit in checked.of_each_service() if checked else ():
                if audit.fault is not None and not is_limited(run.result, ABANDONED_KEY):
                    self._warn(audit, run.location)
        self._report_explicit_checks()
        if self._has_passed:
            _require_kept(runs)

    def _warn(self, audit: ShutdownAudit, location: Location) -> None:
        """Repeat an earlier test's warning of the same fault: pytest prints equal warnings once, with their tests."""
        message = f"{audit.explain()}\nThe budget key abandoned=0 makes this a failure."
        earlier = self._item.config.stash.setdefault(_WARNINGS_KEY, {})
        remedy = audit.fault.config if audit.fault else ""
        fault = f"{audit.service} {audit.request} {audit.headline} {remedy}"
        samples = [service.name for service in self._swarm.services if is_sample(service.deployment.image)]
        if audit.fault and audit.service in samples:
            fault = audit.fault.code  # it is one program, under any name and tag
        warn(*earlier.setdefault(fault, (message, location)))

    def _obstacle_after_teardown(self) -> str:
        if not self._has_passed:
            return "the test did not pass"
        if not self._session.another_test_follows and self._session.wants_to_keep_cluster():
            return "the cluster is kept, with the test's services as they are"
        return ""

    def _may_fail(self, run: LoadRun) -> bool:
        services = (run.service, *self._swarm.services)
        return any(is_judged(service.deployment.image, run.budget) for service in services)

    def _pending(self) -> list[LoadRun]:
        return [run for run in self._runs() if isinstance(run, LoadRun) and run not in self._checked]

    def _add_result(self, run: LoadRun, *, target: StopTarget = StopTarget.TASK, obstacle: str = "") -> None:
        self._checked.append(run)
        if run.result.change.failure:
            obstacle = "the release failed" if run.result.audits.release else "the change failed"
        audit = self._check.audit_of(run.result, run.service, run.entrance, target=target, obstacle=obstacle)
        run.revise(add_audit(run.result, audit))

    def _verdict_on(self, audit: ShutdownAudit) -> Verdict | None:
        budget = self._budget()
        if ABANDONED_KEY in budget.limits or has_confirmed_fault(Audits(shutdown=audit), budget):
            return Verdict(ABANDONED_KEY, budget.limit_of(ABANDONED_KEY), audit.abandoned)
        return None

    def _report_explicit_checks(self) -> None:
        audits = self.explicit_checks
        self._item.user_properties.extend(shutdown_properties(audits))
        self._session.shutdowns += [ShutdownSummary(test=self._item.nodeid, result=audit) for audit in audits]
        audits.clear()


def _is_new_version_down(run: LoadRun) -> bool:
    """Whether the sweeps gave up on the new version. The check's requests would then fail too, and mislead."""
    sweeps = run.result.audits.sweeps
    return sweeps is not None and State.NEW in sweeps.untested and run.result.judged.lost > 0


def _require_kept(runs: list[LoadRun]) -> None:
    __tracebackhide__ = True
    for run in runs:
        if run.breach is not None and any(verdict.key == ABANDONED_KEY for verdict in run.broken):
            raise run.breach
