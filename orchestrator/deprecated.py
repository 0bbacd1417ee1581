"""Functions that commit bcf1e54 exported, and that the orchestrator no longer uses.

`pytest_swarm/compat/tables.py` maps their old import paths to this module.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path

from orchestrator.api.convert.service import resources_to_wire
from orchestrator.api.convert.units import convert_struct, map_optional
from orchestrator.api.wire import common
from orchestrator.api.wire.service import Limit, ResourceRequirements
from orchestrator.assignments.dns_records import dns_records_of_service, zones_for_node
from orchestrator.assignments.network_configuration import (
    down_nodes,
    load_balanced_service,
    node_local_configuration,
    peers,
    services_with_endpoints,
)
from orchestrator.control.scheduler.filters import explain as explain
from orchestrator.control.scheduler.filters import first_failing_filter as refused_by
from orchestrator.control.scheduler.node_load import NodeLoad
from orchestrator.control.scheduler.ranking import branches_of, least_loaded_branch
from orchestrator.control.scheduler.ranking import rank as rank
from orchestrator.durable_files import sync_path
from orchestrator.executor.container_rules import bridge_network_name
from orchestrator.executor.engine_client import EngineClient
from orchestrator.executor.image_puller import ImagePuller
from orchestrator.model.dns_records import DnsZone, TaskRecords
from orchestrator.model.network import AttachedNetwork, LoadBalancedService, Network, NetworkConfiguration, other_peers
from orchestrator.model.node import Node
from orchestrator.model.replacing import replace
from orchestrator.model.service import LogDriver, NetworkReference, Resources
from orchestrator.model.task import Task
from orchestrator.state.cluster_state import ClusterState


def admitted(loads: Iterable[NodeLoad], task: Task) -> list[NodeLoad]:
    """Return the nodes that pass the scheduler's filters for the task, in the given order."""
    return [load for load in loads if refused_by(load, task) is None]


def narrow_to_branch(loads: Sequence[NodeLoad], task: Task) -> Sequence[NodeLoad]:
    """Return the nodes in the branch of the spread preferences that has the fewest of the service's tasks."""
    branch = least_loaded_branch(branches_of(loads, task, now=0.0))
    return [load for load in loads if branch is not None and branch.has(load)]


async def pull_image(client: EngineClient, image: str, registry_auth: str = "") -> None:
    await ImagePuller(client, prefers_offline=False).pull(image, registry_auth)


def engine_name(network: AttachedNetwork) -> str:
    """Return the name that the network gets in the Docker Engine, unless another network has that name."""
    return network.name if network.standalone_ip_range else bridge_network_name(network.network_id)


def make_durable(path: Path) -> None:
    """Fsync a file and its directory. Raises `OSError`."""
    sync_path(path)
    sync_path(path.parent)


NetworkWish = partial(Network, "", subnet="", vni=0)
limits_from_wire = partial(convert_struct, kind=Resources)
log_driver_from_wire = partial(convert_struct, kind=LogDriver)
log_driver_to_wire = partial(convert_struct, kind=common.Driver)
network_from_wire = partial(convert_struct, kind=NetworkReference)
port_to_wire = partial(convert_struct, kind=common.PortConfig)


def requirements_to_wire(limits: Resources | None, reservations: Resources | None) -> ResourceRequirements:
    """Convert a task's resource limits and reservations to the Engine API's format."""
    return ResourceRequirements(
        limits=map_optional(partial(convert_struct, kind=Limit), limits),
        reservations=map_optional(resources_to_wire, reservations),
    )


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
