"""What tests can do with every swarm, whoever has made it: update services, drain nodes, kill tasks."""

from __future__ import annotations

import abc
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from pytest_swarm.analysis.phases import Operation, Replacement
from pytest_swarm.cluster.access import SwarmNode
from pytest_swarm.cluster.conditions import AT_REST, is_running, node_is_empty, place_of
from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.service import CONVERGE_SECONDS, Service
from pytest_swarm.cluster.service_spec import deployment_of
from pytest_swarm.cluster.submission import submit
from pytest_swarm.runtime.errors import ExpectedError, is_expected
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import wait_until

if TYPE_CHECKING:
    from docker.models.networks import Network

__tracebackhide__ = is_expected
N = TypeVar("N", bound=SwarmNode)


class NoSuchService(ExpectedError, ValueError):
    """There is no service of that name; the message is one line and says which there are."""


def node_named(nodes: Sequence[N], name: str | SwarmNode) -> N:
    """Find a node by its name. Raises ValueError when there is none."""
    wanted = name if isinstance(name, str) else name.name
    for node in nodes:
        if node.name == wanted:
            return node
    raise ValueError(f"there is no node {wanted!r}; the nodes are {', '.join(each.name for each in nodes)}")


def try_all(message: str, steps: Iterable[Callable[[], object]]) -> None:
    """Take every step. Raises ExceptionGroup, with this message, of what went wrong on the way."""
    errors = []
    for step in steps:
        try:
            step()
        except Exception as error:  # noqa: BLE001 - kept, and raised with the others
            errors.append(error)
    if errors:
        raise ExceptionGroup(message, errors)


class Swarm(abc.ABC):
    """A swarm that runs. `operations` lists what was done to it, for the phases of a load."""

    engine: Engine
    nodes: Sequence[SwarmNode]
    directory: Path
    """Where its loads keep their files."""
    network: Network | None
    """The network that containers join to reach its nodes; None where they are reached from this machine."""

    def __init__(self, progress: Progress) -> None:
        self.progress = progress
        self.operations: list[Operation] = []
        self.confidential: set[str] = set()
        self._services: list[Service] = []

    @property
    @abc.abstractmethod
    def api(self) -> Any:
        """The low-level docker-py client of a manager."""

    @property
    def services(self) -> tuple[Service, ...]:
        """Those that were deployed here or asked for."""
        return tuple(self._services)

    def service(self, name: str) -> Service:
        """The service of this name, whoever has deployed it. Raises ValueError when there is none."""
        from docker.errors import NotFound

        for known in self._services:
            if name in (known.name, known.id):
                return known
        try:
            found = self.api.inspect_service(name)
        except NotFound:
            names = ", ".join(sorted(each["Spec"]["Name"] for each in self.api.services())) or "none"
            raise NoSuchService(f"there is no service {name!r}; there are: {names}") from None
        service = self._take_up(found)
        self._services.append(service)
        return service

    def forget(self, service: object) -> None:
        """Drop a service that was removed from the cluster's own list."""
        for known in self._services:
            if known is service:
                # Nobody else could stop that from now on.
                known.stop_watching()
        self._services = [known for known in self._services if known is not service]

    def node(self, name: str | SwarmNode) -> SwarmNode:
        """Return a node by its name."""
        return node_named(self.nodes, name)

    def node_ids(self) -> dict[str, str]:
        """Ask for the swarm's own ids of the nodes, by their names."""
        return {node["Description"]["Hostname"]: node["ID"] for node in self.api.nodes()}

    def node_of(self, task: Mapping[str, Any]) -> SwarmNode:
        """Ask which node a task is on, as the API describes the task; ValueError when it is on none of them."""
        return self.node(self._node_name_of(task))

    def _node_name_of(self, task: Mapping[str, Any]) -> str:
        node_id = task.get("NodeID", "")
        names = [name for name, each in self.node_ids().items() if each == node_id]
        if not names:
            raise ValueError(f"task {task['ID']} is on no node of the swarm")
        return names[0]

    def drain(self, name: str | SwarmNode, *, timeout: float = CONVERGE_SECONDS) -> Operation:
        """Move all tasks off a node, and wait until it is empty and every service is complete elsewhere."""
        name = self.node(name).name
        started = time.time()
        node_id = self._set_availability(name, "drain", timeout)
        wait_until(lambda: node_is_empty(self.api.tasks(), node_id), what=f"drain of node {name}", timeout=timeout)
        for service in self._services:
            service.wait_converged(timeout=timeout, ends=AT_REST)
        operation = Operation(f"drain {name}", started, time.time())
        self.operations.append(operation)
        return operation

    def activate(self, name: str, *, timeout: float = CONVERGE_SECONDS) -> None:
        """Let a drained node take tasks again."""
        self._set_availability(name, "active", timeout)

    def kill_task(self, task: Mapping[str, Any], *, timeout: float = CONVERGE_SECONDS) -> Operation:
        """Kill the container of one of `service.tasks()`, and wait until the service is complete again.

        Raises ValueError for a task that does not run.
        """
        if not is_running(task):
            raise ValueError(f"task {task['ID']} does not run: it is {task['Status']['State']}")
        service = self.service(task["ServiceID"])
        engine = self.node_of(task).client
        started = time.time()
        engine.api.kill(task["Status"]["ContainerStatus"]["ContainerID"])
        service.wait_converged(superseded=[task["ID"]], timeout=timeout, ends=AT_REST)
        successors = [each["ID"] for each in service.tasks() if is_running(each) and place_of(each) == place_of(task)]
        slot = f"slot {task.get('Slot', 0)}"
        replaced = Replacement(slot, started, time.time(), successors[0] if successors else "")
        operation = Operation(f"task of {service.name} killed", started, replaced.finished, (replaced,), is_fault=True)
        self.operations.append(operation)
        return operation

    def _take_up(self, found: Mapping[str, Any]) -> Service:
        """The service that the API describes like this."""
        return Service(self, found["ID"], deployment_of(found["Spec"]))

    def _set_availability(self, name: str, availability: str, timeout: float) -> str:
        """Returns the node's id."""

        def change() -> str:
            nodes = {node["Description"]["Hostname"]: node for node in self.api.nodes()}
            node = nodes[self.node(name).name]
            self.api.update_node(node["ID"], node["Version"]["Index"], {**node["Spec"], "Availability": availability})
            return str(node["ID"])

        return submit(change, what=f"{availability} of node {name}", timeout=timeout)

    def _stop_watching(self) -> None:
        for service in self._services:
            service.stop_watching()
