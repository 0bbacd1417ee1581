"""Has the load generator send the generated requests (`swarm_loadgen.crawl`)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.observations import Aspect, Cell, Row, Visitor, Weight
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.probes.crawl.generated_rows import GeneratedControl
from pytest_swarm.checks.release.probes.crawl.problems import CrawlExplainer
from pytest_swarm.checks.release.probes.locust.responses import Responses
from pytest_swarm.checks.release.probes.probe import ProbeResult, SweepProbe
from pytest_swarm.checks.release.stages.swarm.site import Scene
from pytest_swarm.load.sweep_channel import SweepChannel, SweepFailed
from pytest_swarm.runtime.one_line import one_line
from swarm_loadgen.sweep.messages import Generated, Order


class GeneratedRequests(SweepProbe):
    """Sends nothing before `learn`. The test has not asked for these requests, so their limits are only `notes`."""

    explainers = (CrawlExplainer(),)

    def __init__(
        self,
        channel: SweepChannel,
        confidential: set[str],
        responses: Responses,
        routes_of_file: Callable[[], Collection[str]] = tuple,
    ) -> None:
        self._routes_of_file = routes_of_file
        self._channel = channel
        self._confidential = confidential
        self._responses = responses
        self._excluded: Sequence[str] = ()
        self._control: GeneratedControl | None = None
        self.notes: list[str] = []

    @property
    def routes(self) -> tuple[str, ...]:
        return tuple(sorted(self._control.routes if self._control else ()))

    def learn(self, workload: LoadSettings) -> list[Row]:
        """Explore the old version, and return the rows of the control."""
        if not workload.crawl:
            return []
        self._excluded = workload.exclude_paths
        results = self._send("", is_control=True)
        self._control = GeneratedControl(results, status_only=workload.status_only)
        return self._observe(State.OLD, results)

    def run(self, scene: Scene, count: int) -> ProbeResult:
        results = self._send(scene.site.address, is_control=False) if self._control else ()
        rows = self._observe(scene.state, results)
        has_failed = any(row.failures and row.weight is Weight.SAMPLE for row in rows)
        has_errors = any(row.failures for row in rows) or any((each.record.status or 500) >= 400 for each in results)
        return ProbeResult(rows, has_failed, expects_errors=not has_failed, is_observed=has_errors)

    def decides(self, cell: Cell) -> bool:
        return cell.subject.aspect is Aspect.STATUS and cell.subject.visitor is Visitor.GENERATED

    def exercise(self, target: str) -> None:
        if self._control:
            self._send(target, is_control=False)

    def amend(self, audit: SweepAudit) -> SweepAudit:
        routes = tuple(route for route in self.routes if route not in self._routes_of_file())
        return replace(audit, limits=(*audit.limits, *dict.fromkeys(self.notes)), generated_routes=routes)

    def _observe(self, state: State, results: Sequence[Generated]) -> list[Row]:
        reads = [each.record for each in results if each.is_of_control and each.record.method == "GET"]
        self._responses.add(state, reads)
        return list(self._control.observe(state, results)) if self._control else []

    def _send(self, target: str, *, is_control: bool) -> Sequence[Generated]:
        self._channel.send(Order(crawls=True, is_control=is_control, excluded=self._excluded, target=target))
        try:
            result = self._channel.receive()
        except SweepFailed as error:
            self.notes.append(f"the generated requests have no result: {one_line(error)}")
            return ()
        self._confidential.update(result.secrets)
        self.notes += [result.reached_limit] if result.reached_limit else []
        return result.generated
