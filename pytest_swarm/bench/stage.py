"""Deploys the service of a scenario, and applies the scenario's event to it."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import time
from collections.abc import Mapping

from pytest_swarm.analysis.load_settings.keywords import LoadOptions
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.bench.disturbed import DisturbedUpdate
from pytest_swarm.bench.images import NEW_NAME, OLD_NAME
from pytest_swarm.bench.scenarios import Event, Scenario, TrafficKind
from pytest_swarm.cluster.images.locust import GENERATOR
from pytest_swarm.cluster.images.sample_service import COMMAND, NAME
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_options import Healthcheck, ServiceOptions, Spec
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.task_ports import DEFAULT_PORT, socket_tables
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

_OLD_IMAGE = f"{NAME}:1"
_NEW_IMAGE = f"{NAME}:2"
_HEALTHCHECK = Healthcheck(test=["CMD", COMMAND, "--check"], interval=0.5, retries=3, start_period=30.0)
_SPARE_CHECKS = 30
_OWN_LOAD: LoadOptions = {"rate": 20.0, "expect": "200-399"}
"""As in `check`. Users that wait only for their responses would saturate the machine with a fast service."""
_LOCUSTFILE = GENERATOR / "locustfiles" / "visitors.py"
_NETWORK = "bench"
_WAIT_SECONDS = 90.0
_FAULT_SECONDS = 300.0
_TRAFFIC: Mapping[TrafficKind, LoadOptions] = {
    TrafficKind.FRESH: {},
    TrafficKind.KEEP_ALIVE: {"keep_alive": True},
    TrafficKind.POST: {"method": "POST", "body_bytes": 1000},
    TrafficKind.STREAMING: {"path": "/stream"},
}


@dataclasses.dataclass(frozen=True)
class PreparedScenario:
    """A scenario whose service is running. Start a load with `load_options`, and then call `apply`."""

    cluster: Cluster
    scenario: Scenario
    service: Service
    victim: str
    """The node that the event kills or disturbs, if any. The load avoids it, as a load balancer would."""

    @property
    def load_options(self) -> LoadOptions:
        scenario = self.scenario
        survivors = tuple(node.name for node in self.cluster.nodes if node.name != self.victim)
        route: LoadOptions = {"targets": "one-node" if scenario.uses_one_node else survivors}
        if scenario.traffic is TrafficKind.LOCUSTFILE:
            return {**route, "users": scenario.users, "locustfile": _LOCUSTFILE}
        route["connect_timeout"] = 2.0
        if scenario.images is not None:
            return {**route, **_OWN_LOAD, **_TRAFFIC[scenario.traffic], "path": scenario.images.path}
        return {**route, "users": scenario.users, "requests": None, **_TRAFFIC[scenario.traffic]}

    @property
    def _new_image(self) -> str:
        return _NEW_IMAGE if self.scenario.images is None else NEW_NAME

    def apply(self) -> None:
        """Apply the event, and wait until the service has recovered."""
        with contextlib.ExitStack() as watches:
            if self.scenario.watches_dns:
                # The queries need Python, which a user's image may lack.
                watch = self.cluster.dns(self.service, f"tasks.{self.service.name}", network=_NETWORK, image=_OLD_IMAGE)
                watches.enter_context(watch)
            self._apply_event()

    def _apply_event(self) -> None:
        cluster = self.cluster
        web = self.service
        scenario = self.scenario
        match scenario.event:
            case Event.UPDATE if scenario.disturbance is not None:
                DisturbedUpdate(cluster, scenario, web, self.victim).run(self._new_image)
            case Event.UPDATE:
                web.update(image=self._new_image)
            case Event.SCALE:
                web.scale(scenario.peak_replicas)
                # Scaling down removes the newest tasks, which must have in-flight requests by then.
                wait_listening(cluster, web)
                time.sleep(2 * scenario.responds_after)
                web.scale(scenario.replicas)
            case Event.SCALE_UP:
                web.scale(scenario.peak_replicas)
            case Event.SCALE_DOWN:
                web.scale(1)
            case Event.DRAIN:
                cluster.drain(web.nodes()[-1])
            case Event.NETWORK:
                self._attach_network()
            case Event.FAILOVER:
                self._kill_leader()
                web.scale(scenario.peak_replicas)
            case Event.LEADER_KILLED:
                self._kill_leader()
                web.update(image=self._new_image)
            case Event.TASK_KILLED:
                cluster.kill_task(next(filter(is_running, web.tasks())))
            case Event.WORKER_KILLED:
                cluster.kill(self.victim, limit=_FAULT_SECONDS)
                self._wait_running_elsewhere()
            case Event.ENGINE_KILLED:
                cluster.kill_engine(web.nodes()[-1]).heal()
                web.wait_converged()

    def _kill_leader(self) -> None:
        self.cluster.failover_seconds(self.cluster.kill(self.victim, limit=_FAULT_SECONDS), _WAIT_SECONDS)

    def _attach_network(self) -> None:
        """Attaching a network replaces every task."""

        def with_network(spec: Spec) -> Spec:
            return {**spec, "TaskTemplate": {**spec["TaskTemplate"], "Networks": [{"Target": _NETWORK}]}}

        started = clock.now()
        superseded = [task["ID"] for task in self.service.tasks()]
        self.service.reconfigure(with_network)
        self.service.wait_converged(superseded=superseded)
        self.cluster.operations.append(Operation.of(OperationKind.NETWORK_CHANGE, started, clock.now()))

    def _wait_running_elsewhere(self) -> None:
        victim = self.cluster.node_ids()[self.victim]
        expected = self.scenario.replicas

        def attempt() -> Done[None] | NotYet:
            try:
                count = sum(is_running(task) and task["NodeID"] != victim for task in self.service.tasks())
            except api_errors() as error:
                return NotYet(str(error))
            return Done(None) if count >= expected else NotYet(f"{count} of {expected} are running")

        wait_until(attempt, what="all replicas on the other nodes", timeout=_WAIT_SECONDS)


def prepare_stage(cluster: Cluster, scenario: Scenario, labels: Mapping[str, str] | None = None) -> PreparedScenario:
    """Deploy the scenario's service with these labels. The caller resets the cluster afterwards."""
    if scenario.watches_dns or scenario.event is Event.NETWORK:
        _ensure_network(cluster)
    leader = cluster.leader.name
    images = scenario.images
    settings: ServiceOptions = {
        "order": scenario.order,
        "parallelism": scenario.parallelism,
        "delay": scenario.delay,
        "stop_grace_period": scenario.grace,
        "labels": labels or {},
        "constraints": [f"node.hostname!={name}" for name in _nodes_without_tasks(cluster, scenario, leader)],
        "networks": [_NETWORK] if scenario.watches_dns else [],
    }
    if scenario.disturbance is not None:
        settings["rollback_order"] = scenario.order
    if images is None:
        settings.update(_sample_settings(scenario))
    web = cluster.deploy(
        _OLD_IMAGE if images is None else OLD_NAME,
        name="web",
        replicas=scenario.replicas,
        publish={DEFAULT_PORT: images.port} if images and images.port else None,
        # A baseline in host mode had no virtual IPs.
        endpoint_mode="dnsrr" if scenario.watches_dns and cluster.engine.publish_mode() == "host" else "vip",
        **settings,
    )
    wait_listening(cluster, web)
    victim = leader if scenario.replaces_leader else _worker(cluster, web, scenario)
    return PreparedScenario(cluster, scenario, web, victim)


def _sample_settings(scenario: Scenario) -> ServiceOptions:
    return {
        "command": [COMMAND],
        "healthcheck": _healthcheck(scenario),
        "env": {
            "BOOT_SECONDS": str(scenario.listens_after),
            "BLOCK_SECONDS": str(scenario.responds_after),
            "GRACEFUL": "1" if scenario.graceful else "",
        },
    }


def _healthcheck(scenario: Scenario) -> Healthcheck | None:
    if scenario.disturbance is None:
        return _HEALTHCHECK if scenario.healthcheck else None
    # The retries cover the start, because Docker 25 and later check only every 5 s during a start period.
    retries = math.ceil(scenario.start_seconds) + (_SPARE_CHECKS if scenario.gets_healthy else 1)
    return Healthcheck(_HEALTHCHECK.test, interval=1.0, retries=retries)


def _nodes_without_tasks(cluster: Cluster, scenario: Scenario, leader: str) -> list[str]:
    """A leader must take no request with it. A worker must have a task, so each replica gets one of the last nodes."""
    if scenario.event is Event.FAILOVER or (scenario.disturbance is not None and scenario.replaces_leader):
        return [leader]
    # In host mode, a replacement needs a free node.
    if scenario.disturbance is not None and scenario.needs_worker and cluster.engine.publish_mode() != "host":
        return [node.name for node in cluster.nodes[: -scenario.replicas]]
    return []


def wait_listening(cluster: Cluster, service: Service) -> None:
    """Wait until every running task listens, which Docker's swarm mode does not do without a healthcheck."""

    def attempt() -> Done[None] | NotYet:
        for task in filter(is_running, service.tasks()):
            if not listening_ports(socket_tables(cluster, task)):
                return NotYet(f"task {task['Slot']} does not listen")
        return Done(None)

    wait_until(attempt, what=f"the tasks of {service.name} to listen", timeout=_WAIT_SECONDS)


def _worker(cluster: Cluster, service: Service, scenario: Scenario) -> str:
    """Return the worker that the scenario kills or drains, preferably one with a task."""
    if not scenario.needs_worker:
        return ""
    workers = [node.name for node in cluster.nodes[cluster.managers :]]
    used = service.nodes()
    return next((name for name in workers if name in used), workers[-1])


def _ensure_network(cluster: Cluster) -> None:
    if not any(network["Name"] == _NETWORK for network in cluster.api.networks()):
        cluster.api.create_network(_NETWORK, driver="overlay")
