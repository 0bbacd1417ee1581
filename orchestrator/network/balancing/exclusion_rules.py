"""Removes the tasks on nodes considered dead from a node's load balancer and DNS configuration.

If a service would have no task left, all of them stay: a false positive must not turn a slow service into an outage
(Kubernetes learned this with terminating endpoints, KEP-1669). Excluded tasks get no new connections, but may still
respond. Once the managers have also declared the node down, the tasks are removed: clients that wait for a response get
an immediate reset instead of a timeout. Both must agree, because a node that was declared down for late heartbeats
still serves. This holds for draining tasks too: the managers replace the tasks of a node that is down, and their
connections need not drain.

Otherwise draining endpoints stay the same, and the revision always does, so the failure detector alone never changes
what the managers wait for.

Pure.
"""

from collections.abc import Sequence, Set

from orchestrator.model.dns_records import DnsZone, ServiceRecords, TaskRecords
from orchestrator.model.network import Endpoint, LoadBalancedService, NetworkConfiguration
from orchestrator.model.replacing import replace


def without_nodes(configuration: NetworkConfiguration, dead: Set[str]) -> NetworkConfiguration:
    """Return a configuration that sends no new connections to tasks on dead nodes, if other tasks can serve.

    If the managers have also declared a node down, existing connections to its tasks are dropped too.
    """
    if not dead:
        return configuration
    down = dead & set(configuration.down)
    return replace(
        configuration,
        services=tuple(
            _without_down(_without_dead_endpoints(service, dead), down) for service in configuration.services
        ),
        dns_zones=tuple(_without_dead_records(zone, dead) for zone in configuration.dns_zones),
    )


def _without_dead_endpoints(service: LoadBalancedService, dead: Set[str]) -> LoadBalancedService:
    remaining = tuple(endpoint for endpoint in service.endpoints if endpoint.node_id not in dead)
    if len(remaining) == len(service.endpoints) or _coverage(service, remaining) != _coverage(
        service, service.endpoints
    ):
        return service
    excluded = tuple(endpoint for endpoint in service.endpoints if endpoint.node_id in dead)
    return replace(service, endpoints=remaining, terminating=(*service.terminating, *excluded))


def _without_down(service: LoadBalancedService, down: Set[str]) -> LoadBalancedService:
    draining, terminating = (
        tuple(endpoint for endpoint in endpoints if endpoint.node_id not in down)
        for endpoints in (service.draining, service.terminating)
    )
    return replace(service, draining=draining, terminating=terminating)


def _coverage(service: LoadBalancedService, endpoints: Sequence[Endpoint]) -> tuple[list[bool], list[str]]:
    """For each port of the service, whether an endpoint serves it; and the networks that have an endpoint."""
    on_mesh = [endpoint for endpoint in endpoints if endpoint.address]
    ports = [any(endpoint.target_of(port) is not None for endpoint in on_mesh) for port in service.ports]
    return ports, sorted({network_id for endpoint in endpoints for network_id, _ in endpoint.addresses})


def _without_dead_records(zone: DnsZone, dead: Set[str]) -> DnsZone:
    dead_addresses = {task.address for task in zone.tasks if task.node_id in dead}
    if not dead_addresses:
        return zone
    alive = [task for task in zone.tasks if task.node_id not in dead and not task.is_unstarted]
    served = {name for task in alive for name in (*task.aliases, *task.hostnames)}
    return replace(
        zone,
        services=tuple(_without_addresses(service, dead_addresses) for service in zone.services),
        tasks=tuple(_without_shared(task, served) if task.node_id in dead else task for task in zone.tasks),
    )


def _without_addresses(service: ServiceRecords, dead_addresses: Set[str]) -> ServiceRecords:
    remaining = tuple(address for address in service.addresses if address not in dead_addresses)
    return replace(service, addresses=remaining) if remaining else service


def _without_shared(task: TaskRecords, served: Set[str]) -> TaskRecords:
    """Remove the names that the task shares with other tasks. Its own name still resolves to it."""
    return replace(
        task,
        aliases=tuple(alias for alias in task.aliases if alias not in served),
        hostnames=tuple(hostname for hostname in task.hostnames if hostname not in served),
    )
