"""Stops the measured service in the new version's twin. If that is correct, the stack's own tasks need no stop."""

from __future__ import annotations

import contextlib
import dataclasses

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.observers.order import Asset
from pytest_swarm.checks.release.probes.crawl.twins import Twin
from pytest_swarm.checks.release.steps.step import LaterStep
from pytest_swarm.checks.shutdown.after_loads import WARM_SECONDS, traffic_to
from pytest_swarm.checks.shutdown.reach import clients_of
from pytest_swarm.checks.shutdown.tasks import CheckedVersion
from pytest_swarm.checks.shutdown.trial import ShutdownTrial, check_errors
from pytest_swarm.cluster.services.callers import RecentConnections
from pytest_swarm.measure.observers.task_spans import name_in_stack


class ShutdownStep(LaterStep):
    uses_only_twins = True
    needs = disturbs = frozenset({Asset.NEW_TWIN})
    _audit: ShutdownAudit | None = None

    def run(self) -> None:
        shared = self._swept.shared
        # Whatever goes wrong here, the check after the load finds out.
        with contextlib.suppress(*sweep_errors(), *check_errors()), contextlib.ExitStack() as cleanup:
            cleanup.callback(shared.remove)
            if self._has_own_file and State.NEW in shared.starts and not self._obstacle_to_stops():
                self._audit = self._stop(shared.starts[State.NEW].result())

    def audits(self) -> Audits:
        return Audits(shutdown=self._audit)

    def _stop(self, twin: Twin) -> ShutdownAudit | None:
        cluster = self._stack.cluster
        load = self._stack.load
        service = load.service
        name = name_in_stack(service)
        spec = service.inspect()["Spec"]
        change = self._release.changes.get(name)
        is_new = change and change.new_spec["TaskTemplate"]["ContainerSpec"] == spec["TaskTemplate"]["ContainerSpec"]
        servers = twin.site.servers
        if not (is_new and self._stack.shutdown and servers and service.name in servers.containers):
            return None
        # The load's routes, with the sessions and the records that exist in the twin.
        own = {read.name: read for read in twin.reads}
        reads = [dataclasses.replace(own.get(read.name, read), seconds=read.seconds) for read in self._files.reads]
        slowest = max(record.seconds for record in load.generator.reader.records())
        clients = clients_of(cluster, RecentConnections(cluster), service, load.entrance)
        traffic = traffic_to(cluster, service, service, load.entrance, load.workload, reads, slowest, clients)
        graph = self._stage.graph
        has_dependency = bool(graph.stores) or any(call.caller == name for call in graph.calls)
        trial = ShutdownTrial(cluster, CheckedVersion(service, spec, start_seconds=WARM_SECONDS), traffic)
        return trial.screen(servers.containers[service.name].task, has_dependency=has_dependency)
