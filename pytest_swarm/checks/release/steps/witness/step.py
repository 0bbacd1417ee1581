"""Reads the records that the Locust file's users have created from a twin of the stack as it has ended."""

from __future__ import annotations

from pytest_swarm.analysis.audits.release.observations import Aspect, Subject, gap
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.steps.step import LaterStep
from pytest_swarm.checks.release.steps.witness.problems import WitnessExplainer
from pytest_swarm.checks.release.steps.witness.records import rows_of
from pytest_swarm.runtime.one_line import one_line


class WitnessStep(LaterStep):
    explainers = (WitnessExplainer(),)

    def run(self) -> None:
        stack = self._stack
        if not (stack.load.workload.crawl and State.NEW in stack.timeline.reached):
            return
        last = stack.timeline.reached[-1]
        try:
            self._swept.end_load()
            # Failed requests explain a missing record too.
            if not self._files.has_records or stack.why_untested(last) or self._swept.probes.tasks.failing():
                return
            with self._swept.timed("reading the users' records back in a twin"), self._swept.twins.of_now() as site:
                reads = self._files.read_back(site.address, stack.load.workload.exclude_paths)
        except sweep_errors() as error:
            reason = f"the records that the users created were not read back: {one_line(error)}"
            stack.table.append(gap(last, Subject(Aspect.SET_UP), reason))
            return
        stack.table.extend(rows_of(reads, stack.timeline.state_at, last))
