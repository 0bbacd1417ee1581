"""Observes which services of a stack listen, and which call each other."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.checks.release.stages.swarm.call_graph import Call, CallGraph
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.callers import RecentConnections
from pytest_swarm.cluster.services.conditions import is_running, service_addresses
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_copy import has_writable_volume
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.stack.members import running_roles
from pytest_swarm.stack.release import Release

_WEB_PORTS = frozenset({80, 443})


def listens(cluster: Cluster, service: Service) -> bool:
    task = next(filter(is_running, service.tasks()), None)
    return task is not None and bool(listening_ports(socket_tables(cluster, task)))


def outside_stores(release: Release) -> Iterator[tuple[str, int]]:
    """Yield each service that uses a server outside the stack, with that port. One for the web is taken for an API."""
    connections = RecentConnections(release.swarm)
    others = [each for each in release.swarm.services if each not in release.services.values()]
    for name, service in release.services.items():
        yield from ((name, port) for port in sorted(connections.ports_outside(service, others) - _WEB_PORTS))


def observe_calls(release: Release) -> CallGraph:
    """Return the calls of the last two minutes. Raises RuntimeError and the engine's errors."""
    services = release.services
    connections = RecentConnections(release.swarm)
    roles = running_roles(services)
    stores = roles.stores | {name for name in services if connections.ports_of(services[name]) & STORE_PORTS}
    own = release.swarm.stack_facts[services[release.main].deployment.stack].own_services
    names = {service.id: name for name, service in services.items()}
    calls = set()
    with_volume = set()
    for name in services.keys() - stores:
        details = services[name].inspect()
        virtual_ips = service_addresses(details, ())
        if has_writable_volume(details["Spec"]):
            with_volume.add(name)
        for task, address, port in connections.calls_to(services[name]):
            caller = names.get(task["ServiceID"])
            if caller is not None and caller != name:
                calls.add(Call(caller, name, port, is_direct=address not in virtual_ips))
    copyable = services.keys() - stores - (with_volume - own)
    stateless = copyable.intersection(own or roles.applications) - with_volume
    return CallGraph(sorted(calls), stores, copyable, stateless)
