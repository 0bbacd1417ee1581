"""Polls a simulated cluster as the plugin polls a real one, and judges each service with the plugin's checker."""

import math
from types import SimpleNamespace
from unittest import mock

import msgspec
from docker.errors import APIError, NotFound

from orchestrator.api.convert.node import node_to_wire
from orchestrator.api.convert.service import service_to_wire
from orchestrator.api.convert.task import task_to_wire
from orchestrator.model.node import Availability
from orchestrator.model.replacing import replace
from pytest_swarm.analysis.audits.policy import ServicePolicy
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.checker import check_history
from pytest_swarm.checks.policy.recorder import HistoryRecorder
from pytest_swarm.cluster.services.observer import TaskObserver
from pytest_swarm.runtime import clock
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.simulation.histories import History

POLL_SECONDS = 0.2


class PolledService:
    """The API of one service, which does not respond while there is no leader."""

    name = "service"

    def __init__(self, cluster: SimulatedCluster, service_id: str) -> None:
        self._cluster = cluster
        self._id = service_id
        self._converted = {}
        self.observer = TaskObserver(self.tasks)
        swarm = SimpleNamespace(engine=SimpleNamespace(name="orchestrator"), api=self)
        before = self.inspect()
        watched = SimpleNamespace(service=self, before=before, name=before["Spec"]["Name"])
        self.recorder = HistoryRecorder(swarm, watched, self.nodes())
        self._listening = self.observer.listen(self.recorder.on_tasks)
        self._listening.__enter__()

    @property
    def transitions(self):
        return self.observer.transitions

    @property
    def _state(self):
        if not self._cluster.has_leader:
            raise APIError("the swarm does not have a leader")
        return self._cluster.state

    def inspect(self):
        if self._id not in self._state.services:
            raise NotFound("no such service")
        return self._as_json(self._state.services[self._id], service_to_wire)

    def tasks(self):
        state = self._state
        return [self._as_json(task, task_to_wire, state) for task in state.tasks_of_service(self._id)]

    def nodes(self):
        return [self._as_json(node, node_to_wire, None) for node in self._state.nodes.values()]

    def _as_json(self, item, convert, *arguments):
        """The state's objects are frozen, so each is converted once."""
        if self._converted.get(item.id, (None,))[0] is not item:
            self._converted[item.id] = item, msgspec.json.decode(msgspec.json.encode(convert(item, *arguments)))
        return self._converted[item.id][1]


class PolicyWatch:
    """Polls every service of a cluster from its creation on."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self.services: dict[str, PolledService] = {}
        self._names: dict[str, str] = {}
        self._operations: list[Operation] = []
        self._dead: dict[str, float] = {}
        cluster.clock.call_later(POLL_SECONDS, self._poll)

    def policies(self) -> list[ServicePolicy]:
        operations = [*self._operations, *(self._kill(node, since, math.inf) for node, since in self._dead.items())]
        histories = [service.recorder.history(self._cluster.clock.now) for service in self.services.values()]
        return [check_history(history, operations) for history in histories]

    def record_drain(self, node, spec) -> None:
        """A test knows its drains, even one that ends between two polls."""
        if spec.availability is Availability.DRAIN:
            now = self._cluster.clock.now
            self._operations.append(Operation(f"drain {node.description.hostname}", now, now + POLL_SECONDS))

    def record_fault(self, name: str, seconds: float) -> None:
        now = self._cluster.clock.now
        self._operations.append(Operation(name, now, now + seconds, is_fault=True))

    def _poll(self) -> None:
        cluster = self._cluster
        cluster.clock.call_later(POLL_SECONDS, self._poll)
        self._names |= {node.id: node.description.hostname for node in cluster.state.nodes.values() if node.description}
        for node, agent in cluster.agents.items():
            if not agent.alive:
                self._dead.setdefault(node, cluster.clock.now - POLL_SECONDS)
            elif node in self._dead:
                self._operations.append(self._kill(node, self._dead.pop(node), cluster.clock.now))
        for service in cluster.state.services.values() if cluster.has_leader else ():
            if service.id not in self.services and not service.spec.is_job:
                self.services[service.id] = PolledService(cluster, service.id)
        for service in self.services.values():
            service.observer.poll()

    def _kill(self, node_id: str, since: float, until: float) -> Operation:
        name = self._names.get(node_id, node_id)
        return Operation(f"{name} killed", since, until, is_fault=True, killed=(name,))


class WatchedHistory(History):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.watch = PolicyWatch(self.cluster)

    def run(self):
        with mock.patch.object(clock, "now", self.cluster.clock.time):
            return super().run()

    def _update_config(self):
        """In the API, a monitor of 0 selects the default."""
        config = super()._update_config()
        return replace(config, monitor=config.monitor or None)

    def _set_node(self, node, spec) -> None:
        self.watch.record_drain(node, spec)
        super()._set_node(node, spec)


def policies_of_seed(seed: int) -> list[ServicePolicy]:
    """Run a history, and judge its services. Raises what the history raises."""
    history = WatchedHistory(seed)
    history.run()
    return history.watch.policies()
