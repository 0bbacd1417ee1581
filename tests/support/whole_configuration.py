"""A node's whole network configuration, computed from scratch: the reference for the leader's deltas."""

from collections.abc import Mapping

from orchestrator.assignments.dns_records import dns_records_of_service, zones_for_node
from orchestrator.assignments.network_configuration import (
    down_nodes,
    load_balanced_service,
    node_local_configuration,
    peers,
    services_with_endpoints,
)
from orchestrator.model.dns_records import DnsZone, TaskRecords
from orchestrator.model.network import LoadBalancedService, NetworkConfiguration, other_peers
from orchestrator.model.node import Node
from orchestrator.model.replacing import replace
from orchestrator.state.cluster_state import ClusterState

CommonNames = Mapping[str, DnsZone]
"""The DNS records that are the same on every node, by network ID."""


def configuration_for(
    state: ClusterState,
    node_id: str,
    services: tuple[LoadBalancedService, ...] | None = None,
    names: CommonNames | None = None,
) -> NetworkConfiguration:
    """Return the node's network configuration at the state's revision.

    `services` is `balanced_services(state)` and `names` is `common_names(state)`. They are the same for all nodes: pass
    them to compute them only once.
    """
    node = state.nodes.get(node_id)
    return replace(
        node_local_configuration(state, node) if node else NetworkConfiguration(),
        revision=state.network_revision,
        peers=other_peers(peers(state), node_id, node.address if node else ""),
        services=balanced_services(state) if services is None else services,
        dns_zones=names_for(state, node, names) if node else (),
        down=down_nodes(state),
    )


def balanced_services(state: ClusterState) -> tuple[LoadBalancedService, ...]:
    """Return the services that publish ports in the routing mesh, have a virtual IP or are draining, ordered by ID."""
    found = (load_balanced_service(state, service.service_id) for service in services_with_endpoints(state))
    return tuple(service for service in found if service is not None)


def names_for(state: ClusterState, node: Node, common: CommonNames | None = None) -> tuple[DnsZone, ...]:
    """Return the DNS records of the node's networks, ordered by network ID, with the node's own tasks as clients.

    `common` is `common_names(state)`: pass it to compute it only once for all nodes.
    """
    return zones_for_node(state, node, common_names(state) if common is None else common)


def common_names(state: ClusterState) -> CommonNames:
    """Return the DNS records of the services and tasks on every network except the ingress network."""
    names = {network.id: DnsZone(network.id, network.name) for network in state.networks.values()}
    tasks: dict[str, list[tuple[str, TaskRecords]]] = {network_id: [] for network_id in names}
    for service_id in dict.fromkeys((*state.services, *state.services_with_tasks())):
        service_records, task_records = dns_records_of_service(state, service_id)
        for network_id, service in service_records:
            names[network_id] = replace(names[network_id], services=(*names[network_id].services, service))
        for network_id, task_id, task in task_records:
            tasks[network_id].append((task_id, task))
    return {
        network_id: replace(
            found,
            services=tuple(sorted(found.services, key=lambda dns_record: dns_record.name)),
            tasks=tuple(task for _, task in sorted(tasks[network_id], key=lambda item: item[0])),
        )
        for network_id, found in names.items()
        if not state.networks[network_id].ingress
    }
