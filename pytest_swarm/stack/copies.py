"""Runs a version of a release beside the stack, as a private copy of every service on the way of a request.

The copy has its own published port, which is how a replay chooses the version for each request. It shares the stack's
databases and volumes, and gets none of the stack's traffic.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import itertools
import secrets
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.log_errors import SEARCHED_LINES, relevant_line
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.logs.swarm_logs import LoggedService, keep_log
from pytest_swarm.cluster.logs.task_logs import read_lines
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject, is_live, is_running
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_copy import copy_spec, has_writable_volume, is_twin
from pytest_swarm.cluster.services.service_spec import Spec
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.task_ports import speaks_http_on
from pytest_swarm.runtime.errors import LimitReached
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack import copy_specs
from pytest_swarm.stack.client.versions import CopyFailed, Probe, Version, upstream_at, wait_until_serving

_PORTS = itertools.islice(itertools.cycle(range(20000, 29000)), secrets.randbelow(9000), None)
"""The ports that copies publish, which are below those that swarms and kernels assign."""
_POLL_SECONDS = 0.1
_LOG_SECONDS = 10.0
_MAX_PROBED_PORTS = 4
_REMOVAL_SECONDS = 90.0


@dataclasses.dataclass(frozen=True)
class TaskContainer:
    task: Mapping[str, Any]
    node: Node
    pid: int

    @classmethod
    def of(cls, cluster: Cluster, task: Mapping[str, Any]) -> TaskContainer:
        node = cluster.node(cluster.node_of(task).name)
        container = task["Status"]["ContainerStatus"]
        pid = node.client.api.inspect_container(container["ContainerID"])["State"]["Pid"]
        # Docker reports the PID only once the task is healthy.
        status = {**task["Status"], "ContainerStatus": {**container, "PID": pid}}
        return cls({**task, "Status": status}, node, pid)

    def ports(self) -> set[int]:
        command = ["sh", "-c", f"cat /proc/{self.pid}/net/tcp /proc/{self.pid}/net/tcp6; exit 0"]
        return listening_ports(self.node.run_command(command))

    def in_network(self, *command: str) -> list[str]:
        return ["nsenter", "--target", str(self.pid), "--net", *command]


def request_path(
    cluster: Cluster,
    stack: Sequence[Service],
    entrance: Service,
    measured: Service,
    changed: Collection[str],
    called: Collection[Service] = (),
) -> list[Service]:
    """Return the entrance, the HTTP servers, and the `called` services of any protocol. Raises CopyFailed.

    `changed` are full names. No worker or database is among the result.
    """

    def is_on_path(service: Service) -> bool:
        # Behind an unchanged proxy, there may be further stateless ones.
        is_between = entrance.name not in changed and not has_writable_volume(service.inspect()["Spec"])
        task = next(filter(is_running, service.tasks()), None)
        if task is None or not (service.name in changed or is_between):
            return False
        ports = sorted(TaskContainer.of(cluster, task).ports())[:_MAX_PROBED_PORTS]
        return any(service is measured or speaks_http_on(cluster, task, port) for port in ports)

    try:
        return [entrance, *(each for each in stack if each is not entrance and (each in called or is_on_path(each)))]
    except api_errors(RuntimeError) as error:
        raise CopyFailed(one_line(error)) from None


class _StartTooSlow(CopyFailed, LimitReached):
    pass


def node_of(service: Service) -> str:
    """Return the ID of a node that has the service's volumes. Raises CopyFailed."""
    placed = [task for task in service.tasks() if task.get("NodeID")]
    if not placed:
        raise CopyFailed(f"{service.name} cannot be copied, because none of its tasks was ever placed on a node")
    running = [task for task in placed if is_running(task)]
    return str((running or placed)[-1]["NodeID"])


def logged_error(cluster: Cluster, service_id: str, spec: Spec, since: float = 0.0) -> str:
    """Return the masked line of a service's log that best explains a failure since then, or ""."""
    log = read_lines(cluster.api, f"services/{service_id}", SEARCHED_LINES, _LOG_SECONDS, since)
    return relevant_line([line.text for line in log if line.time >= since], OutputFilter(spec, cluster.confidential))


class CopiedServices:
    """Services with one private task each, by any name. The caller closes them."""

    def __init__(self, cluster: Cluster, suffix: str) -> None:
        self._cluster = cluster
        self._suffix = suffix
        self._specs: dict[str, Spec] = {}
        self.ids: dict[str, str] = {}
        self._published: dict[int, tuple[str, int]] = {}

    def create(self, name: str, original: Service, spec: Spec, *, is_full: bool = False) -> None:
        """Start a copy beside a task of the `original`. One that `is_full` keeps its healthcheck and grace period."""
        node_id = node_of(original)
        targets = original.deployment.publish
        self._published |= {port: (node_id, next(_PORTS)) for port in targets}
        ports = {self._published[port][1]: target for port, target in targets.items()}
        private = copy_spec(spec, self._suffix, node_id, STACK_LABELS, ports)
        if is_full:
            private["TaskTemplate"]["ContainerSpec"] = {**spec["TaskTemplate"]["ContainerSpec"], "Labels": {}}
        else:  # the caller waits for the copy itself, whereas swarmd would wait 5 s for a worker to listen
            private["Labels"]["swarm.readiness"] = "off"
        self._specs[name] = spec
        self.ids[name] = self._cluster.create_service(private)

    def addresses(self) -> dict[int, str]:
        """Return HOST:PORT on the cluster's network for each port that an original publishes."""
        nodes = {key: self._cluster.node(name).address for name, key in self._cluster.node_ids().items()}
        return {port: f"{nodes[node_id]}:{own}" for port, (node_id, own) in self._published.items()}

    def task_of(self, name: str) -> ApiObject | None:
        """Return a copy's task, if it has one yet. Raises CopyFailed, with a line of its log, if that has ended."""
        task: ApiObject | None = next(iter(self._cluster.api.tasks(filters={"service": self.ids[name]})), None)
        if task is None or is_live(task):
            return task
        full_name = self._specs[name]["Name"]
        reason = logged_error(self._cluster, self.ids[name], self._specs[name])
        reason = reason or str(task["Status"].get("Err") or f"{full_name} exited")
        state = task["Status"]["State"]
        # A worker may end with status 0 after some jobs, and rely on its restart.
        raise CopyFailed(reason, has_exited=state != "rejected", crashed=full_name if state == "failed" else "")

    def close(self, *, keep_logs: bool = True, wait: bool = False) -> None:
        """Remove the services. One that remains has the stack's label, and is removed with the stack."""
        while self.ids:
            name, service_id = self.ids.popitem()
            if keep_logs:
                spec = self._specs[name]
                keep_log(self._cluster, LoggedService(service_id, spec, "twin" if is_twin(spec) else "copy"))
            with contextlib.suppress(*api_errors(DeadlineExceeded)):
                if wait:
                    self._cluster.service(service_id).remove()
                else:
                    self._cluster.api.remove_service(service_id)


def await_removed_copies(cluster: Cluster) -> None:
    """Wait until the removed copies have exited, and so have released their locks and connections."""

    def have_exited() -> Done[None] | NotYet:
        services = {service["ID"] for service in cluster.api.services()}
        for node in (node for node in cluster.nodes if not node.is_down):
            for container in node.client.api.containers(filters={"label": SERVICE_LABEL}):
                if container["Labels"][SERVICE_LABEL] not in services:
                    return NotYet(f"{container['Names'][0]} still runs")
        return Done(None)

    wait_until(have_exited, what="the removal of the copies", timeout=_REMOVAL_SECONDS, interval=_POLL_SECONDS)


class SwarmCopy:
    """A copy of each of `services`, beginning with the one that publishes the port. The caller closes it.

    `specs` and `changed`, the services that the requests must reach, are by their full names.
    """

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        services: Sequence[Service],
        specs: Mapping[str, Spec],
        changed: Collection[str],
        workload: LoadSettings,
    ) -> None:
        self._cluster = cluster
        self._name = name
        self._entrance = services[0]
        self._services = services
        self._specs = specs
        self._changed = changed
        self._workload = workload
        self.is_reached: bool | None = None
        """The last result of `was_reached`, which outlasts the copy."""
        self._copies = CopiedServices(cluster, f"copy{next(_PORTS)}")
        self.addresses = self._copies.addresses
        self.ids = self._copies.ids
        """The IDs of the copies, by the name of their service."""
        self.containers: dict[str, TaskContainer] = {}
        self._redirected: dict[str, dict[str, str]] = {}
        self._reached: set[str] = set()
        self._withdrawn: set[str] = set()

    @functools.cached_property
    def address(self) -> str:
        """HOST:PORT of the entrance on the cluster's network, once it has started."""
        return self.addresses()[self._workload.port or self._entrance.published_ports[0]]

    def start(self) -> None:
        """Create the services, without waiting for them. Raises CopyFailed."""
        try:
            for service in self._services:
                self._copies.create(service.name, service, self._specs[service.name])
        except api_errors(DeadlineExceeded) as error:
            raise CopyFailed(f"a copy of {self._name} cannot be created: {one_line(error)}") from None

    def connect(self, timeout: float) -> None:
        """Wait until the copies listen, and connect them to each other, without sending a request."""
        wait_until(self._listen, what=f"the start of {self._name}", timeout=timeout, interval=_POLL_SECONDS)
        self._steer()

    def ready(self, probe: Probe, timeout: float) -> Version:
        try:
            self.connect(timeout * self._cluster.limit_factor)
            host, port = self.containers[self._entrance.name].node.forward(int(self.address.rpartition(":")[2]))
            upstream = upstream_at(host, port, self._workload)
            version = Version(self._name, upstream)
            wait_until_serving(version, probe, self._tasks, self._has_forwarded, self._cluster.limit_factor)
        except DeadlineExceeded as error:
            raise _StartTooSlow(one_line(error)) from None
        except api_errors(RuntimeError) as error:
            raise CopyFailed(one_line(error)) from None
        return version

    def _has_forwarded(self) -> bool:
        """True also if the entrance is no proxy."""
        return not self._redirected or self._entrance.name in self._changed or bool(self.reached_services())

    def _steer(self) -> None:
        """Redirect the copies' connections from the real services to each other."""
        for service in self._services[1:]:
            tasks = [task for task in service.tasks() if is_live(task)]
            copy_task = self.containers[service.name].task
            self._redirected[service.name] = copy_specs.redirections(service.inspect(), tasks, copy_task)
        if not self._redirected:
            return
        for container, command in self._rule_commands():
            container.node.run_command(command)
        # A client may connect as it starts, before the rules exist. Closing such a connection makes it open another.
        for name, container in self.containers.items():
            if addresses := " or ".join(f"dst {address}" for address in self._redirections_of(name)):
                with contextlib.suppress(RuntimeError):  # not every kernel can
                    container.node.run_command(container.in_network("ss", "--tcp", "--kill", addresses))

    def _redirections_of(self, name: str) -> dict[str, str]:
        return {real: copy for to, own in self._redirected.items() if to != name for real, copy in own.items()}

    def _rule_commands(self) -> Iterator[tuple[TaskContainer, list[str]]]:
        for name, container in self._running().items():
            yield container, container.in_network("nft", copy_specs.nft_script(self._redirections_of(name)))

    def was_reached(self) -> bool:
        if not self.is_reached:
            changed = self._changed
            self.is_reached = self._entrance.name in changed or not self.reached_services().isdisjoint(changed)
        return self.is_reached

    def reached_services(self) -> set[str]:
        """Return the names of the services to whose copies another copy has connected."""
        addresses: set[str] = set()
        for container in self._running().values():
            command = container.in_network("nft", "list", "table", "ip", copy_specs.NFT_TABLE)
            with contextlib.suppress(*api_errors(RuntimeError)):
                addresses |= copy_specs.reached_addresses(container.node.run_command(command))
        # New rules begin to count again.
        self._reached |= {name for name, own in self._redirected.items() if not addresses.isdisjoint(own.values())}
        return self._reached

    def withdraw(self, name: str) -> list[tuple[TaskContainer, list[str]]]:
        """Return the commands that send new connections to the stack's own tasks of a service again."""
        self._withdrawn.add(name)
        return list(self._rule_commands()) if self._redirected.pop(name, None) else []

    def _running(self) -> dict[str, TaskContainer]:
        return {name: container for name, container in self.containers.items() if name not in self._withdrawn}

    def close(self) -> None:
        self._copies.close()

    def check(self) -> None:
        """Raise CopyFailed if a copy has ended."""
        self._tasks()

    def _listen(self) -> Done[None] | NotYet:
        for name, task in self._tasks().items():
            if task is None or not (task["Status"].get("ContainerStatus") or {}).get("ContainerID"):
                return NotYet(f"{name} has no container")
            if not (name in self.containers and self.containers[name].pid):
                self.containers[name] = TaskContainer.of(self._cluster, task)
            if not (self.containers[name].pid and self.containers[name].ports()):
                return NotYet(f"{name} accepts no connections")
        return Done(None)

    def _tasks(self) -> dict[str, Mapping[str, Any] | None]:
        """Return the task of each copy. Raises CopyFailed if one has ended."""
        return {name: self._copies.task_of(name) for name in self.ids}
