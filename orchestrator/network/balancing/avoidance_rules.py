"""Removes the tasks on nodes considered dead from a node's balancer and DNS configuration.

If a service would have no task left, all of them stay: a wrong verdict must not turn a slow service into an outage
(Kubernetes learned this with terminating endpoints, KEP-1669). Tasks that are left out get no new connections, but may
still respond. Once the managers have also declared the node down, they are removed: clients that wait for a response
get an immediate reset instead of a timeout. Both must agree, because a node that was declared down for being late still
serves. This holds for draining tasks, too: the managers replace those of a node that is down, and their connections
need not drain.

Otherwise draining endpoints stay the same, and the revision always does, so a verdict alone does not change what the
managers wait for.

Pure.
"""

from collections.abc import Sequence, Set

from orchestrator.model.names import NamedService, NamedTask, NetworkNames
from orchestrator.model.network import BalancedService, Endpoint, NetworkConfiguration
from orchestrator.model.replacing import replace


def without_nodes(configuration: NetworkConfiguration, dead: Set[str]) -> NetworkConfiguration:
    """The configuration without new connections to tasks on those nodes, if other tasks serve.

    If the managers have also declared a node down, connections to its tasks end, too.
    """
    if not dead:
        return configuration
    gone = dead & set(configuration.down)
    return replace(
        configuration,
        services=tuple(_without_gone(_balanced(service, dead), gone) for service in configuration.services),
        names=tuple(_named(names, dead) for names in configuration.names),
    )


def _balanced(service: BalancedService, dead: Set[str]) -> BalancedService:
    left = tuple(endpoint for endpoint in service.endpoints if endpoint.node_id not in dead)
    if len(left) == len(service.endpoints) or _reach(service, left) != _reach(service, service.endpoints):
        return service
    avoided = tuple(endpoint for endpoint in service.endpoints if endpoint.node_id in dead)
    return replace(service, endpoints=left, lingering=(*service.lingering, *avoided))


def _without_gone(service: BalancedService, gone: Set[str]) -> BalancedService:
    draining, lingering = (
        tuple(endpoint for endpoint in endpoints if endpoint.node_id not in gone)
        for endpoints in (service.draining, service.lingering)
    )
    return replace(service, draining=draining, lingering=lingering)


def _reach(service: BalancedService, endpoints: Sequence[Endpoint]) -> tuple[list[bool], list[str]]:
    """For each port of the service, whether an endpoint serves it; and the networks that have an endpoint."""
    on_mesh = [endpoint for endpoint in endpoints if endpoint.address]
    ports = [any(endpoint.target_of(port) is not None for endpoint in on_mesh) for port in service.ports]
    return ports, sorted({network_id for endpoint in endpoints for network_id, _ in endpoint.addresses})


def _named(names: NetworkNames, dead: Set[str]) -> NetworkNames:
    lost = {task.address for task in names.tasks if task.node_id in dead}
    if not lost:
        return names
    living = [task for task in names.tasks if task.node_id not in dead]
    served = {name for task in living for name in (*task.aliases, *task.hostnames)}
    return replace(
        names,
        services=tuple(_without_addresses(service, lost) for service in names.services),
        tasks=tuple(_without_shared(task, served) if task.node_id in dead else task for task in names.tasks),
    )


def _without_addresses(service: NamedService, lost: Set[str]) -> NamedService:
    left = tuple(address for address in service.addresses if address not in lost)
    return replace(service, addresses=left) if left else service


def _without_shared(task: NamedTask, served: Set[str]) -> NamedTask:
    """The task without the names that it shares with other tasks. Its own name still resolves to it."""
    return replace(
        task,
        aliases=tuple(alias for alias in task.aliases if alias not in served),
        hostnames=tuple(hostname for hostname in task.hostnames if hostname not in served),
    )
