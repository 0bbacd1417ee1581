"""Allocates the ingress network, subnets, VXLAN ids, and each node's addresses on its networks."""

from collections.abc import Collection, Iterable, Iterator
from ipaddress import IPv4Network
from itertools import count

from msgspec import Struct

from orchestrator.control.allocator.addresses import AddressPool
from orchestrator.control.allocator.addresses_in_use import AddressesInUse, AllocationKind
from orchestrator.control.constraints import node_can_run
from orchestrator.model.cluster import DEFAULT_ADDRESS_POOLS, Cluster
from orchestrator.model.network import FIRST_VNI, INGRESS_NETWORK_NAME, Network, parse_subnet
from orchestrator.model.node import Node
from orchestrator.model.session import NodeObservation
from orchestrator.state.actions import Action, CreateNetwork, RemoveNetwork, RemoveNodeGateway, SetNodeGateway
from orchestrator.state.cluster_state import ClusterState

_MAX_RANGE_PREFIX_LENGTH = 29
_MIN_RANGE_PREFIX_LENGTH = 26


def attachment_prefix_length(subnet: str) -> int:
    """Prefix length of each node's block of an attachable network, for standalone containers.

    The block is 1/32 of the subnet or its IP range, between 8 and 64 addresses, or 1/8 of a subnet with fewer than 64:
    a /24 gives each node 8, a /16 gives 64. A /24 thus fits 20 nodes with about 70 tasks; a larger cluster needs a
    larger subnet. A node for which no block is free joins the network without one, and cannot attach containers to it.
    """
    prefix_length = parse_subnet(subnet).prefixlen
    share = max(prefix_length + 5, _MIN_RANGE_PREFIX_LENGTH)
    return min(share, max(_MAX_RANGE_PREFIX_LENGTH, prefix_length + 3), 32)


def subnets_of_nodes(observations: Iterable[NodeObservation]) -> frozenset[str]:
    return frozenset(subnet for each in observations for subnet in each.subnets)


def ingress_network(
    state: ClusterState, cluster: Cluster, network_id: str, node_subnets: Collection[str] = ()
) -> Network | None:
    """The routing mesh's network, on the first free subnet; None if the address pools are exhausted."""
    addresses = [node.address for node in state.nodes.values()]
    subnet = free_subnet(cluster, state.networks.values(), addresses, node_subnets)
    if subnet is None:
        return None
    return Network(network_id, INGRESS_NETWORK_NAME, subnet, free_vni(state.networks.values()), ingress=True)


def free_subnet(
    cluster: Cluster, networks: Iterable[Network], addresses: Iterable[str] = (), node_subnets: Collection[str] = ()
) -> str | None:
    """The first free subnet of the cluster's address pools; None when there is none.

    The subnet overlaps no network and contains none of the node `addresses`, which it would make unreachable. If
    possible, it also avoids `node_subnets`, which contain other hosts that nodes may have to reach.
    """
    taken = [*(network.subnet for network in networks), *(address for address in addresses if address)]
    found = _first_free_subnet([*taken, *node_subnets], cluster)
    # Nodes may be on a network as large as the pools, such as 10.0.0.0/8.
    return found or (_first_free_subnet(taken, cluster) if node_subnets else None)


def _first_free_subnet(taken: Collection[str], cluster: Cluster) -> str | None:
    """Skip used ranges in one step each: a host subnet may cover thousands of a pool's subnets."""
    size = 2 ** (32 - cluster.subnet_size)
    ranges = sorted((int(each.network_address), int(each.broadcast_address)) for each in map(parse_subnet, taken))
    for pool in map(parse_subnet, cluster.default_address_pools or DEFAULT_ADDRESS_POOLS):
        if pool.prefixlen > cluster.subnet_size:
            continue
        start = int(pool.network_address)
        for first, last in ranges:
            if first < start + size and last >= start:
                start = (last // size + 1) * size
        if start <= int(pool.broadcast_address):
            return str(IPv4Network((start, cluster.subnet_size)))
    return None


def free_vni(networks: Iterable[Network]) -> int:
    taken = {network.vni for network in networks}
    return next(number for number in count(FIRST_VNI) if number not in taken)


class GatewayAllocation(Struct, frozen=True):
    """Actions that allocate and release node gateways, and whether any node found its pool exhausted."""

    actions: tuple[Action, ...]
    is_pool_exhausted: bool


def reconcile_gateways(state: ClusterState, nodes: Iterable[Node]) -> GatewayAllocation:
    """Allocate bridge addresses: for every node on ingress and attachable networks, on others only where tasks run.

    A node's addresses are released when it no longer needs the network.
    """
    pools: dict[str, AddressPool] = {}
    actions: list[Action] = []
    allocated: list[tuple[Node, Network, str]] = []
    is_pool_exhausted = False
    for node in nodes:
        existing = dict(node.gateways)
        required = _required_networks(state, node)
        for network in required.values():
            if network.id in existing:
                continue
            if network.id not in pools:
                pools[network.id] = AddressPool(state, network)
            pool = pools[network.id]
            address = pool.next_gateway()
            if address is None:
                # Without an address the node cannot join the network. Its tasks report that in their status.
                is_pool_exhausted = True
                continue
            allocated.append((node, network, address))
        actions.extend(RemoveNodeGateway(node.id, network_id) for network_id in existing if network_id not in required)
    for node, network, address in allocated:
        # Blocks are allocated last: another node's gateway matters more than a block for standalone containers.
        length = attachment_prefix_length(network.address_range or network.subnet)
        block = pools[network.id].highest_block(length) if network.attachable else None
        actions.append(SetNodeGateway(node.id, network.id, address, block or ""))
    return GatewayAllocation(tuple(actions), is_pool_exhausted)


def nodes_needing_gateway(state: ClusterState, network: Network) -> int:
    """The number of nodes that have no gateway on the network but may be assigned a task on it."""
    without = [node for node in state.nodes.values() if network.id not in dict(node.gateways)]
    if network.ingress or network.attachable:
        return len(without)
    specs = [
        service.spec.task
        for service in state.services.values()
        if any(reference.network_id == network.id for reference in service.spec.task.networks)
    ]
    return sum(node.accepts_tasks and any(node_can_run(node, spec) for spec in specs) for node in without)


def ensure_ingress_network(
    state: ClusterState, cluster: Cluster, network_id: str, node_subnets: Collection[str] = ()
) -> Iterator[Action]:
    """Create the ingress network, but only once: a user may have removed it since."""
    if state.ingress is None and not cluster.has_had_ingress:
        network = ingress_network(state, cluster, network_id, node_subnets)
        if network is not None:
            yield CreateNetwork(network)


def finalize_network_removals(state: ClusterState) -> Iterator[Action]:
    """Finish removing networks whose last task has terminated."""
    for network in state.networks.values():
        if network.removing and not state.view(AddressesInUse).on(network.id, AllocationKind.TASK):
            yield RemoveNetwork(network.id)


def _required_networks(state: ClusterState, node: Node) -> dict[str, Network]:
    required = {
        network.id: network
        for network in state.networks.values()
        if (network.ingress or network.attachable) and not network.removing
    }
    for task in state.tasks_on_node(node.id):
        if not task.is_reapable:
            for attachment in task.attachments:
                network = state.networks.get(attachment.network_id)
                if network is not None:
                    required[network.id] = network
    return required
