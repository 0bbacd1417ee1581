"""Reads from the kernel whether a service gets requests, and from which tasks. Local clusters only.

A socket table keeps a closed connection only at the end that closed it. A task's own conntrack table keeps it at both
ends, for two minutes, so it can be read during a load and just after it.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import ipaddress
from collections.abc import Iterable, Iterator, Set
from typing import cast

from pytest_swarm.analysis.connection_tracking import origins_in, parse_track
from pytest_swarm.analysis.tool_services import is_dashboard
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject, is_running, service_addresses, task_addresses
from pytest_swarm.cluster.services.listening_ports import client_addresses, listening_ports
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.task_ports import connection_tables
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.host.engine_client import running_container

# swarmd balances in the node's own namespace, and Docker in one for each network.
_BALANCERS = (
    "for each in /proc/self/ns/net /var/run/docker/netns/lb_*; do nsenter --net=$each conntrack -L -p tcp; done "
    "2>/dev/null"
)


def balanced_clients(swarm: Swarm, servers: Set[str]) -> dict[str, str]:
    """Return the address and port of each recent client of the tasks at these addresses, by those that they see.

    The balancer replaces the address, and also the port if another task has lately used the same one.
    """
    origins: dict[str, str] = {}
    for node in swarm.nodes:
        if isinstance(node, Node) and not node.is_down:
            with contextlib.suppress(*inspection_errors()):
                _, connections = node.try_command(["sh", "-c", _BALANCERS])
                origins |= origins_in(connections, servers)
    return origins


def gets_requests(swarm: Swarm, service: Service) -> bool:
    """Whether another container has lately connected to a port of the service. True if that cannot be read.

    Healthchecks do not count, nor does a known monitor such as Prometheus. The protocol need not be HTTP.
    """
    return RecentConnections(swarm).reach(service)


@dataclasses.dataclass(frozen=True)
class _TaskConnections:
    ports: Set[int]
    """Those on which the task listens."""
    inbound: Set[tuple[str, int]]
    """The client's address and the requested port of each."""
    outbound: Set[tuple[str, int]]
    """The destination of each."""
    connected: Set[str]
    """The clients whose connections are open."""
    beyond_swarm: Set[int] = frozenset()
    """The server's port of each connection that has left the swarm's networks, or has come from outside."""
    has_exited: bool = False


class RecentConnections:
    """The connections of a swarm's running tasks. Each task is read once, when it is first needed."""

    def __init__(self, swarm: Swarm) -> None:
        self._swarm = swarm
        self._by_task: dict[str, _TaskConnections] = {}

    def reach(self, service: Service) -> bool:
        """Return whether another container has lately connected to the service. True if that cannot be read."""
        with contextlib.suppress(*inspection_errors()):
            if own := self._tasks_of(service):
                # A new task may have had no request yet, but the callers remember those to its predecessor.
                return any(self._has_clients(task, service) for task in own) or any(self.callers_of(service))
        return True

    def callers_of(self, service: Service) -> Iterator[ApiObject]:
        """Yield the running tasks that have connected to the service. Raises the errors of `inspection_errors`."""
        yield from {task["ID"]: task for task, _, _ in self.calls_to(service)}.values()

    def calls_to(self, service: Service) -> Iterator[tuple[ApiObject, str, int]]:
        """Yield each caller's task with an address and a port that it has used. Raises as `callers_of` does."""
        ports = self.ports_of(service)
        if not ports:
            return
        addresses = service_addresses(service.inspect(), service.tasks())
        for task in self._running:
            # A healthcheck may use the task's own address.
            destinations = {(address, port) for address in addresses - task_addresses(task) for port in ports}
            if not _is_monitor(task):
                yield from ((task, address, port) for address, port in destinations & self._read(task).outbound)

    def dependents_of(self, service: Service) -> set[Service]:
        """Return the services that call it, directly or through others. All of them, if that cannot be read."""
        services = {each.id: each for each in self._swarm.services}
        found = [service]
        try:
            for each in found:
                callers = {task["ServiceID"] for task in self.callers_of(each)}
                found += [services[key] for key in callers & services.keys() if services[key] not in found]
        except inspection_errors():
            return set(services.values())
        return set(found[1:])

    def ports_of(self, service: Service) -> set[int]:
        """Return the ports on which the service's tasks listen. Raises as `callers_of` does."""
        return {port for task in self._tasks_of(service) for port in self._read(task).ports}

    def ports_outside(self, service: Service, others: Iterable[Service]) -> set[int]:
        """Return the ports that it has used of these services, and of servers outside the swarm. Raises likewise."""
        addresses = {address for each in others for address in service_addresses(each.inspect(), each.tasks())}
        ports = set()
        for own in map(self._read, self._tasks_of(service)):
            ports |= {port for address, port in own.outbound if address in addresses}
            ports |= own.beyond_swarm - own.ports - set(service.published_ports)
        return ports

    @functools.cached_property
    def _running(self) -> list[ApiObject]:
        return list(filter(is_running, self._swarm.api.tasks()))

    def _tasks_of(self, service: Service) -> list[ApiObject]:
        return [task for task in self._running if task["ServiceID"] == service.id]

    def _has_clients(self, task: ApiObject, service: Service) -> bool:
        connections = self._read(task)
        # Docker's routing mesh may translate a published port only inside the task.
        ports = {*connections.ports, *service.published_ports}
        clients = {client for client, port in connections.inbound if port in ports}.union(connections.connected)
        monitors = {address for other in filter(_is_monitor, self._running) for address in task_addresses(other)}
        return connections.has_exited or bool(clients - monitors - task_addresses(task))

    def _read(self, task: ApiObject) -> _TaskConnections:
        if task["ID"] not in self._by_task:
            tables = connection_tables(self._swarm, task)
            if not (tables or _has_exited(self._swarm, task)):
                raise RuntimeError(f"the connections of task {task['ID']} cannot be read")
            self._by_task[task["ID"]] = _parse(tables, task_addresses(task))
        return self._by_task[task["ID"]]


def _has_exited(swarm: Swarm, task: ApiObject) -> bool:
    """The managers learn of an exit only later."""
    node = cast(Node, swarm.node_of(task))
    return not (node.is_down or running_container(node.client.api, task))


def _parse(tables: str, own_addresses: Set[str]) -> _TaskConnections:
    inbound = set()
    outbound = set()
    beyond = set()
    for line in tables.splitlines():
        if (track := parse_track(line)) is None:
            continue
        if track.client in own_addresses:
            outbound.add((track.asked, track.asked_port))
        elif track.client != track.asked and not ipaddress.ip_address(track.client).is_loopback:
            inbound.add((track.client, track.asked_port))
            beyond |= {track.asked_port} if "[ASSURED]" in line and track.asked not in own_addresses else set()
    return _TaskConnections(
        listening_ports(tables), inbound, outbound, set(client_addresses(tables)), beyond, not tables
    )


def _is_monitor(task: ApiObject) -> bool:
    return is_dashboard("", task["Spec"]["ContainerSpec"]["Image"], ())
