"""Derives each node's data plane and agent configuration from the state: always complete, never a delta."""

from collections.abc import Iterator, Sequence

from orchestrator.assignments.dns_records import zones_for_node
from orchestrator.model.dns_records import DnsZone
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.http_ingress import HttpPort, http_ports
from orchestrator.model.network import (
    DEFAULT_DATA_PATH_PORT,
    AttachedNetwork,
    Endpoint,
    LoadBalancedService,
    Network,
    NetworkConfiguration,
    Peer,
)
from orchestrator.model.node import Node, NodeState
from orchestrator.model.service import PortConfig, PublishMode, Service
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state.cluster_state import ClusterState


def node_local_configuration(state: ClusterState, node: Node) -> NetworkConfiguration:
    """The node-specific part of the configuration: the node's networks, and its tasks as DNS clients."""
    networks = _networks_of(state, node)
    zones = {network.network_id: DnsZone(network.network_id, network.name) for network in networks}
    for network in networks:
        if network.ingress:
            del zones[network.network_id]
    return NetworkConfiguration(
        networks=networks,
        dns_zones=zones_for_node(state, node, zones),
        data_path_port=state.cluster.data_path_port if state.cluster else DEFAULT_DATA_PATH_PORT,
    )


def down_nodes(state: ClusterState) -> tuple[str, ...]:
    """Sorted ids of the nodes that are down."""
    return tuple(sorted(node.id for node in state.nodes.values() if node.state is NodeState.DOWN))


def tasks_for(state: ClusterState, node_id: str) -> tuple[Task, ...]:
    """Every task of the node, including terminated tasks, whose containers hold their logs."""
    return tuple(task for task in state.tasks_on_node(node_id) if task.status.state >= TaskState.ASSIGNED)


def load_balanced_service(state: ClusterState, service_id: str) -> LoadBalancedService | None:
    """The service's load balancer configuration; None unless it has ingress ports, a VIP or draining tasks."""
    service = _service_with_endpoints(state, service_id)
    return service if service and _needs_load_balancer(service) else None


def services_with_endpoints(state: ClusterState) -> Iterator[LoadBalancedService]:
    """All services, ordered by id, including those whose tasks are reachable only through DNS."""
    leaving = (task.service_id for task in (*state.withdrawn_tasks, *state.stopping_tasks))
    found = (_service_with_endpoints(state, service_id) for service_id in sorted({*state.services, *leaving}))
    return (service for service in found if service is not None)


def _needs_load_balancer(service: LoadBalancedService) -> bool:
    return bool(service.ports or service.virtual_ips or service.draining or service.terminating)


def _service_with_endpoints(state: ClusterState, service_id: str) -> LoadBalancedService | None:
    """The service with the tasks that have or may receive connections; None if it is removed and has no such tasks."""
    serving, draining, terminating = list[Task](), list[Task](), list[Task]()
    for task in state.tasks_of_service(service_id):
        if task.endpoint.is_withdrawn:
            draining.append(task)
        elif task.endpoint is EndpointState.SERVING:
            # No new connections are routed to a task while its node is unresponsive.
            (serving if state.is_on_ready_node(task) else terminating).append(task)
        elif task.is_released and task.status.is_up:
            terminating.append(task)
    service = state.services.get(service_id)
    if service is None and not (draining or terminating):
        return None
    ports = tuple(port for port in service.ports if port.publish_mode is PublishMode.INGRESS) if service else ()
    return LoadBalancedService(
        service_id,
        service.name if service else (*draining, *terminating)[0].service_name,
        ports,
        _endpoints(state, serving, ports),
        _endpoints(state, draining, ports),
        _virtual_ips(state, service, (*serving, *draining)),
        _endpoints(state, terminating, ports),
        _http_ports(service, ports) if service else (),
    )


def _http_ports(service: Service, ports: tuple[PortConfig, ...]) -> tuple[HttpPort, ...]:
    try:
        return http_ports(service.spec.labels, ports)
    except InvalidArgument:
        # The state does not validate labels.
        return ()


def _virtual_ips(state: ClusterState, service: Service | None, tasks: Sequence[Task]) -> tuple[tuple[str, str], ...]:
    """The service's current VIPs, and those through which its older tasks are still reachable."""
    own = service.virtual_ips if service else ()
    addresses = [(network_id, address.partition("/")[0]) for network_id, address in own]
    addresses += [
        (attachment.network_id, attachment.virtual_ip)
        for task in tasks
        for attachment in task.attachments
        if attachment.virtual_ip
    ]
    # The ingress network has no DNS names, so no client uses a VIP on it.
    ingress_ids = [network.id for network in state.networks.values() if network.ingress]
    return tuple(sorted(dict.fromkeys(pair for pair in addresses if pair[0] not in ingress_ids)))


def _endpoints(state: ClusterState, tasks: list[Task], ports: tuple[PortConfig, ...]) -> tuple[Endpoint, ...]:
    """The endpoints of the tasks that are attached to a network, ordered by task id."""
    return tuple(_endpoint(state, task, ports) for task in sorted(tasks, key=lambda task: task.id) if task.attachments)


def _endpoint(state: ClusterState, task: Task, ports: tuple[PortConfig, ...]) -> Endpoint:
    addresses = tuple((attachment.network_id, attachment.address) for attachment in task.attachments)
    ingress_address = dict(addresses).get(state.ingress.id, "") if state.ingress else ""
    return Endpoint(task.id, task.name, task.node_id, ingress_address, addresses, _target_port_overrides(task, ports))


def _target_port_overrides(task: Task, ports: tuple[PortConfig, ...]) -> tuple[tuple[str, int, int], ...]:
    targets = ((port, _target(task, port)) for port in ports)
    return tuple((port.protocol, port.published_port, target) for port, target in targets if target != port.target_port)


def _target(task: Task, port: PortConfig) -> int:
    """The task's target port for the service's published port; 0 if the task does not listen on it."""
    own = [other for other in task.ports if other.protocol == port.protocol]
    for other in own:
        if other.publish_mode is PublishMode.INGRESS and other.published_port == port.published_port:
            return other.target_port
    # The published port may be newer than the task. It is enough that the task listens on the target port.
    return port.target_port if any(other.target_port == port.target_port for other in own) else 0


def _networks_of(state: ClusterState, node: Node) -> tuple[AttachedNetwork, ...]:
    ranges = dict(node.standalone_ip_ranges)
    return tuple(
        _attached(network, gateway, ranges.get(network_id, ""))
        for network_id, gateway in sorted(node.gateways)
        if (network := state.networks.get(network_id)) is not None
    )


def _attached(network: Network, gateway: str, standalone_ip_range: str) -> AttachedNetwork:
    return AttachedNetwork(
        network.id,
        network.name,
        network.subnet,
        network.vni,
        gateway,
        internal=network.internal,
        attachable=network.attachable,
        standalone_ip_range=standalone_ip_range,
        ingress=network.ingress,
        labels=network.labels,
        options=network.options,
        created_at=network.created_at,
    )


def peers(state: ClusterState) -> tuple[Peer, ...]:
    """All nodes, ordered by id, one per address: a host that rejoined has a stale entry as well as its new one."""
    by_address: dict[str, Node] = {}
    members = [node for node in state.nodes.values() if node.is_ready or not node.is_leaving]
    for node in sorted(members, key=lambda node: (node.is_ready, node.created_at)):
        by_address[node.address] = node
    found = sorted(by_address.values(), key=lambda node: node.id)
    return tuple(map(_peer, found))


def _peer(node: Node) -> Peer:
    ranges = tuple(block for _, block in node.standalone_ip_ranges if block)
    return Peer(node.id, node.address, node.description.data_path_address, ranges)
