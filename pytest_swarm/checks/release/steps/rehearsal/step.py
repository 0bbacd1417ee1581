"""Decides whether the next release can be rehearsed, and keeps the results."""

from __future__ import annotations

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.rehearsal import RehearsalAudit
from pytest_swarm.analysis.audits.release.observations import Aspect, Subject, gap
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.observers.order import Asset
from pytest_swarm.checks.release.steps.rehearsal.problems import RehearsalExplainer
from pytest_swarm.checks.release.steps.rehearsal.rehearser import Rehearser
from pytest_swarm.checks.release.steps.step import LaterStep


class RehearsalStep(LaterStep):
    explainers = (RehearsalExplainer(),)
    needs = frozenset({Asset.MIXES, Asset.JUDGMENT})
    disturbs = frozenset({Asset.OBSERVERS})
    _audit: RehearsalAudit | None = None

    def run(self) -> None:
        swept = self._swept
        stack = self._stack
        if stack.shutdown is None or not self._has_own_file or State.NEW not in stack.timeline.reached:
            return
        try:
            swept.end_load(awaits_recovery=False)
            failing = swept.probes.tasks.failing()
            rehearser = Rehearser(stack.cluster, self._release, stack.load, self._files, self._stage, failing)
            obstacle = self._obstacle_to_stops()
            if not rehearser.tasks:
                obstacle = obstacle or "each Locust task has already failed for some users of the new version"
            if rehearser.servers and not obstacle:
                stack.cluster.progress("rehearsing the next release")
                with stack.cluster.progress.durations.of("rehearsing the next release"):
                    swept.end_load()
                    rehearser.run(is_rolled_back=stack.timeline.is_rolled_back)
        except sweep_errors() as error:
            reason = f"the next release was not rehearsed: {swept.reason_of(error)}"
            stack.table.append(gap(State.NEW, Subject(Aspect.STOP), reason))
            return
        if rehearser.servers:
            self._audit = RehearsalAudit(services=tuple(rehearser.results(obstacle)))

    def audits(self) -> Audits:
        return Audits(rehearsal=self._audit)
