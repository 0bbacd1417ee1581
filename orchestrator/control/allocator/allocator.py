"""Allocates what users leave unspecified: the ingress network, node gateways, published ports, task addresses.

Allocation never raises. A task without an address reports this in its status, and gets one when one is released.
"""

from collections.abc import Iterator

from orchestrator.control.allocator.addresses import AddressPool
from orchestrator.control.allocator.networks import (
    ensure_ingress_network,
    finalize_network_removals,
    nodes_needing_gateway,
    reconcile_gateways,
    subnets_of_nodes,
)
from orchestrator.control.allocator.ports import allocated_ports
from orchestrator.control.plan import EMPTY_PLAN, Plan, ReconcileContext, set_pending_reason
from orchestrator.model.network import Network
from orchestrator.model.replacing import replace
from orchestrator.model.service import EndpointMode, PortConfig, PublishMode, Service
from orchestrator.model.task import NetworkAttachment, Task, TaskState
from orchestrator.state.actions import Action, AllocateService, AllocateTask
from orchestrator.state.cluster_state import ClusterState

RETRY_S = 60.0
"""Retry interval after a pool was exhausted. Usually a state change triggers the retry sooner."""

FIRST_NODE_TIMEOUT_S = 3.0
"""How long a new cluster waits for its first node to report its host subnets before it picks the ingress subnet."""


def reconcile(context: ReconcileContext) -> Plan:
    """Allocate for the cluster, its nodes and its services; once those are fully allocated, for new tasks."""
    state = context.state
    if state.cluster is None:
        return EMPTY_PLAN
    if state.ingress is None and not state.cluster.has_had_ingress:
        has_no_ready_node = not any(node.is_ready for node in state.nodes.values())
        if has_no_ready_node and context.now < context.leader_since + FIRST_NODE_TIMEOUT_S:
            return Plan(wake_at=context.leader_since + FIRST_NODE_TIMEOUT_S)
        node_subnets = subnets_of_nodes(context.observations.values())
        created = tuple(ensure_ingress_network(state, state.cluster, context.new_id(), node_subnets))
        if created:
            return Plan(created)
    pools = Pools(state)
    gateways = reconcile_gateways(state, context.nodes_to_allocate)
    actions: list[Action] = [*finalize_network_removals(state), *gateways.actions]
    wake_at = context.now + RETRY_S if gateways.is_pool_exhausted else None
    if not actions:
        allocated: set[str] = set()
        """Published ports that were allocated in this pass."""
        for service in context.services:
            if not _is_allocated(state, service):
                found = tuple(_allocate_service(pools, service, allocated))
                actions.extend(found)
                if not found:
                    wake_at = context.now + RETRY_S
    if not actions:
        for task in state.unassigned_tasks:
            if task.status.state is TaskState.NEW and task.is_desired:
                actions.extend(_allocate_task(pools, task))
    return Plan(tuple(actions), wake_at) if actions or wake_at is not None else EMPTY_PLAN


class Pools:
    """The networks' address pools, created lazily."""

    def __init__(self, state: ClusterState) -> None:
        self.state = state
        self._pools: dict[str, AddressPool] = {}
        self._without_gateway: dict[str, int] = {}

    def of(self, network_id: str) -> AddressPool | None:
        """The network's pool; None when there is no such network."""
        network = self.state.networks.get(network_id)
        if network is None:
            return None
        if network_id not in self._pools:
            self._pools[network_id] = AddressPool(self.state, network)
        return self._pools[network_id]

    def next_address(self, network_id: str) -> str | None:
        """Allocate a task or service address; None if the network is missing or the rest is reserved for nodes."""
        pool = self.of(network_id)
        if pool is None:
            return None
        # Fast path: nearly always, more addresses are free than all nodes together could reserve.
        may_be_exhausted = pool.free <= pool.reserved_for(len(self.state.nodes))
        if may_be_exhausted and pool.free <= pool.reserved_for(self._nodes_needing_gateway(network_id)):
            return None
        return pool.next()

    def _nodes_needing_gateway(self, network_id: str) -> int:
        if network_id not in self._without_gateway:
            self._without_gateway[network_id] = nodes_needing_gateway(self.state, self.state.networks[network_id])
        return self._without_gateway[network_id]


def _is_allocated(state: ClusterState, service: Service) -> bool:
    """Whether the service is fully allocated: the common case, checked without reading other services."""
    requested = service.spec.ports
    allocated = service.ports
    if len(requested) != len(allocated) or not all(
        a in (g, replace(g, published_port=0)) for a, g in zip(requested, allocated, strict=True)
    ):
        return False
    if any(port.publish_mode is PublishMode.INGRESS and not port.published_port for port in allocated):
        return False
    return [network_id for network_id, _ in service.virtual_ips] == _vip_network_ids(state, service)


def _allocate_service(pools: Pools, service: Service, allocated: set[str]) -> Iterator[Action]:
    ports = allocated_ports(pools.state, service, allocated)
    if ports is None:
        # The port range is exhausted: the service keeps its allocation until another service releases a port.
        return
    vips = tuple(_virtual_ips(pools, service))
    if ports != service.ports or vips != service.virtual_ips:
        yield AllocateService(service.id, ports, vips)


def _virtual_ips(pools: Pools, service: Service) -> Iterator[tuple[str, str]]:
    """One virtual IP for each network that needs one; an exhausted network yields none."""
    existing = dict(service.virtual_ips)
    for task in pools.state.tasks_of_service(service.id):
        # The service may have left and rejoined the network while old tasks remain. Clients still use their VIP.
        if not task.is_reapable:
            for attachment in task.attachments:
                network = pools.state.networks.get(attachment.network_id)
                if network is not None and attachment.virtual_ip:
                    existing.setdefault(network.id, _with_prefix(attachment.virtual_ip, network))
    for network_id in _vip_network_ids(pools.state, service):
        if network_id in existing:
            yield network_id, existing[network_id]
        elif (address := pools.next_address(network_id)) is not None:
            yield network_id, _with_prefix(address, pools.state.networks[network_id])


def _with_prefix(address: str, network: Network) -> str:
    return f"{address}/{network.subnet.partition('/')[2]}"


def _vip_network_ids(state: ClusterState, service: Service) -> list[str]:
    """Ids of the networks on which the service has a virtual IP, the ingress network first."""
    if service.spec.endpoint is not None and service.spec.endpoint.mode is EndpointMode.DNSRR:
        return []
    mesh = [state.ingress.id] if state.ingress is not None and _has_ingress_ports(service.spec.ports) else []
    own = [reference.network_id for reference in service.spec.task.networks if reference.network_id in state.networks]
    return list(dict.fromkeys((*mesh, *own)))


def _has_ingress_ports(ports: tuple[PortConfig, ...]) -> bool:
    return any(port.publish_mode is PublishMode.INGRESS for port in ports)


def _allocate_task(pools: Pools, task: Task) -> Iterator[Action]:
    requested = {reference.network_id: reference.aliases for reference in task.spec.networks}
    if pools.state.ingress is not None and _has_ingress_ports(task.ports):
        requested.setdefault(pools.state.ingress.id, ())
    service = pools.state.services.get(task.service_id)
    vips = dict(service.virtual_ips) if service is not None else {}
    attachments: list[NetworkAttachment] = []
    for network_id, aliases in requested.items():
        address = pools.next_address(network_id)
        if address is None:
            _release(pools, attachments)
            problem = "could not find an available IP address" if pools.of(network_id) else "network not found"
            yield from set_pending_reason(task, f"{problem} while allocating network {network_id}")
            return
        virtual_ip = vips.get(network_id, "").partition("/")[0]
        attachments.append(NetworkAttachment(network_id, address, aliases, virtual_ip))
    yield AllocateTask(task.id, tuple(attachments))


def _release(pools: Pools, attachments: list[NetworkAttachment]) -> None:
    for attachment in attachments:
        pool = pools.of(attachment.network_id)
        if pool is not None:
            pool.release(attachment.address)
