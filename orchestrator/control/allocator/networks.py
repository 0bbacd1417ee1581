"""Allocates the ingress network, subnets, VXLAN ids, and each node's addresses on its networks."""

from collections.abc import Collection, Iterable, Iterator
from ipaddress import IPv4Network
from itertools import count

from msgspec import Struct

from orchestrator.control.allocator.addresses import AddressPool
from orchestrator.control.allocator.addresses_in_use import AddressesInUse, Use
from orchestrator.control.constraints import node_can_run
from orchestrator.model.cluster import DEFAULT_ADDRESS_POOLS, Cluster
from orchestrator.model.network import FIRST_VNI, INGRESS_NETWORK_NAME, Network, subnet_of
from orchestrator.model.node import Node
from orchestrator.model.session import NodeObservation
from orchestrator.state.actions import Action, CreateNetwork, RemoveNetwork, RemoveNodeGateway, SetNodeGateway
from orchestrator.state.cluster_state import ClusterState

_SMALLEST_RANGE = 29
_LARGEST_RANGE = 26


def attachment_prefix_length(subnet: str) -> int:
    """Prefix length of each node's share of an attachable network, for containers that are started by hand.

    The share is a 32nd of the subnet or its range, between 8 and 64 addresses, or an 8th of a subnet with fewer than
    64: a /24 gives each node 8, a /16 gives 64. So a /24 has room for 20 nodes with some 70 tasks; a larger cluster
    wants a larger subnet. A node that finds no free share carries the network without one: there nothing can be
    attached.
    """
    prefix_length = subnet_of(subnet).prefixlen
    share = max(prefix_length + 5, _LARGEST_RANGE)
    return min(share, max(_SMALLEST_RANGE, prefix_length + 3), 32)


def subnets_of_nodes(observations: Iterable[NodeObservation]) -> frozenset[str]:
    return frozenset(subnet for each in observations for subnet in each.subnets)


def ingress_network(
    state: ClusterState, cluster: Cluster, network_id: str, node_subnets: Collection[str] = ()
) -> Network | None:
    """The network of the routing mesh, on the first free subnet; None when the pools are full."""
    addresses = [node.address for node in state.nodes.values()]
    subnet = free_subnet(cluster, state.networks.values(), addresses, node_subnets)
    if subnet is None:
        return None
    return Network(network_id, INGRESS_NETWORK_NAME, subnet, free_vni(state.networks.values()), ingress=True)


def free_subnet(
    cluster: Cluster, networks: Iterable[Network], addresses: Iterable[str] = (), node_subnets: Collection[str] = ()
) -> str | None:
    """The first free subnet of the cluster's address pools; None when there is none.

    It overlaps no network and holds none of the `addresses`: those of the nodes, which it would make unreachable. If
    possible, it overlaps none of the `node_subnets` either: there are other machines that nodes may have to reach.
    """
    taken = [*(network.subnet for network in networks), *(address for address in addresses if address)]
    found = _free_beside([*taken, *node_subnets], cluster)
    # Nodes may be on a network as large as the pools, such as 10.0.0.0/8.
    return found or (_free_beside(taken, cluster) if node_subnets else None)


def _free_beside(taken: Collection[str], cluster: Cluster) -> str | None:
    """Leaps over what is taken: a network that nodes are on may hold all the thousands of subnets of a pool."""
    size = 2 ** (32 - cluster.subnet_size)
    ranges = sorted((int(each.network_address), int(each.broadcast_address)) for each in map(subnet_of, taken))
    for pool in map(subnet_of, cluster.default_address_pools or DEFAULT_ADDRESS_POOLS):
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


class Gateways(Struct, frozen=True):
    """Addresses to give to nodes and to take back, and whether some nodes find none free."""

    actions: tuple[Action, ...]
    are_wanting: bool


def missing_gateways(state: ClusterState, nodes: Iterable[Node]) -> Gateways:
    """Addresses for node bridges: every node carries ingress and attachable networks, others where tasks are on them.

    A node gives back the addresses of networks that it no longer carries.
    """
    pools: dict[str, AddressPool] = {}
    actions: list[Action] = []
    given: list[tuple[Node, Network, str]] = []
    are_wanting = False
    for node in nodes:
        have = dict(node.gateways)
        carried = _carried(state, node)
        for network in carried.values():
            if network.id in have:
                continue
            if network.id not in pools:
                pools[network.id] = AddressPool(state, network)
            pool = pools[network.id]
            address = pool.next_gateway()
            if address is None:
                # Without a free address the node does not carry the network. Its tasks there say so in their status.
                are_wanting = True
                continue
            given.append((node, network, address))
        actions.extend(RemoveNodeGateway(node.id, network_id) for network_id in have if network_id not in carried)
    for node, network, address in given:
        # Last: another node's place on the network matters more than a share for containers started by hand.
        length = attachment_prefix_length(network.address_range or network.subnet)
        block = pools[network.id].highest_block(length) if network.attachable else None
        actions.append(SetNodeGateway(node.id, network.id, address, block or ""))
    return Gateways(tuple(actions), are_wanting)


def nodes_to_come(state: ClusterState, network: Network) -> int:
    """How many nodes without an address on the network may need one, because tasks may be put there."""
    without = [node for node in state.nodes.values() if network.id not in dict(node.gateways)]
    if network.ingress or network.attachable:
        return len(without)
    specs = [
        service.spec.task
        for service in state.services.values()
        if any(reference.network_id == network.id for reference in service.spec.task.networks)
    ]
    return sum(node.accepts_tasks and any(node_can_run(node, spec) for spec in specs) for node in without)


def missing_ingress(
    state: ClusterState, cluster: Cluster, network_id: str, node_subnets: Collection[str] = ()
) -> Iterator[Action]:
    """The mesh's network, made only once: a user may have removed it since."""
    if state.ingress is None and not cluster.has_had_ingress:
        network = ingress_network(state, cluster, network_id, node_subnets)
        if network is not None:
            yield CreateNetwork(network)


def removed_networks(state: ClusterState) -> Iterator[Action]:
    """Removed networks whose last task has ended."""
    for network in state.networks.values():
        if network.removing and not state.derived(AddressesInUse).on(network.id, Use.TASK):
            yield RemoveNetwork(network.id)


def _carried(state: ClusterState, node: Node) -> dict[str, Network]:
    carried = {
        network.id: network
        for network in state.networks.values()
        if (network.ingress or network.attachable) and not network.removing
    }
    for task in state.tasks_on_node(node.id):
        if not task.is_gone:
            for attachment in task.attachments:
                network = state.networks.get(attachment.network_id)
                if network is not None:
                    carried[network.id] = network
    return carried
