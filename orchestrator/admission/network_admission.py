"""Validates a new network against the cluster state, and chooses its subnet.

Behaves as swarmkit's `manager/controlapi/network.go` and libnetwork's address management; `state.apply` rechecks what
must hold at commit. Options of swarm mode that this orchestrator lacks are rejected, never ignored. Pure.
"""

import re
from collections.abc import Collection, Iterable
from ipaddress import AddressValueError, IPv4Address, IPv4Network, NetmaskValueError

from orchestrator.admission.service_validation import validate_name
from orchestrator.control.allocator.networks import free_subnet, free_vni
from orchestrator.model.cluster import Cluster
from orchestrator.model.docker import OPTION_MTU, OPTION_VNI, POOL_OVERLAPS
from orchestrator.model.errors import AlreadyExists, ClusterError, Forbidden, InvalidArgument, NotFound
from orchestrator.model.labels import Labels
from orchestrator.model.network import Network, overlaps
from orchestrator.model.replacing import replace
from orchestrator.state.cluster_state import ClusterState

SMALLEST_SUBNET = 29
"""Prefix length. It leaves room for the gateways of a few nodes, a virtual address and a task."""

_REFUSED_OPTIONS = {
    "encrypted": "encrypted overlay networks are not supported",
    OPTION_VNI: "VXLAN identifiers are chosen by the cluster",
}
_NOT_FOR_NETWORKS = (
    ("this host", IPv4Network("0.0.0.0/8")),
    ("loopback", IPv4Network("127.0.0.0/8")),
    ("multicast", IPv4Network("224.0.0.0/4")),
    ("broadcast and future use", IPv4Network("240.0.0.0/4")),
)
"""Addresses that no interface may have (RFC 6890). Engines would make a bridge with any of them."""


def admit_network(
    state: ClusterState,
    cluster: Cluster,
    wish: Network,
    network_id: str,
    node_subnets: Collection[str] = (),
) -> Network:
    """The network as it is to be created. Raises the `ClusterError` for which it cannot be.

    `wish` has what the user asked for, and is empty where the cluster chooses.
    """
    validate_name(wish.name)
    if wish.ingress and wish.attachable:
        raise InvalidArgument("ingress network cannot be attachable")
    if wish.ingress and (present := state.ingress) is not None:
        raise AlreadyExists(f"ingress network ({present.id}) is already present")
    for option, _ in wish.options:
        if option in _REFUSED_OPTIONS:
            raise InvalidArgument(_REFUSED_OPTIONS[option])
    if not re.fullmatch(r"[0-9]{1,9}", mtu := dict(wish.options).get(OPTION_MTU, "0")):
        raise InvalidArgument(f"invalid MTU value: {mtu}")
    subnet = _subnet(state, state.networks.values(), cluster, wish, node_subnets)
    gateway = _address("gateway", wish.gateway, subnet) if wish.gateway else ""
    _check_reserved(wish.reserved_addresses, subnet, gateway)
    kept = [gateway] if gateway else []
    kept += [address for _, address in wish.reserved_addresses]
    return replace(
        wish,
        id=network_id,
        subnet=subnet,
        vni=free_vni(state.networks.values()),
        gateway=gateway,
        address_range=_address_range(wish.address_range, subnet, kept),
    )


def is_subnet_leaving(state: ClusterState, cluster: Cluster, wish: Network) -> bool:
    """Whether only removed networks, whose last tasks have not ended, hold the subnet."""
    staying = [network for network in state.networks.values() if not network.removing]
    if len(staying) == len(state.networks):
        return False
    try:
        _subnet(state, staying, cluster, wish)
    except ClusterError:
        return False
    try:
        _subnet(state, state.networks.values(), cluster, wish)
    except ClusterError:
        return True
    return False


def check_node_address(state: ClusterState, address: str) -> None:
    """Raise `InvalidArgument` when a network's subnet holds the address: nobody could reach the node."""
    for network in state.networks.values():
        if IPv4Address(address) in IPv4Network(network.subnet):
            raise InvalidArgument(
                f"the node's address {address} is within {network.subnet}, the subnet of network {network.name}: "
                "choose another address (--advertise-addr) or other address pools (init --default-addr-pool)"
            )


def _subnet(
    state: ClusterState,
    networks: Collection[Network],
    cluster: Cluster,
    wish: Network,
    node_subnets: Collection[str] = (),
) -> str:
    """The subnet for the wish beside the `networks`."""
    if not wish.subnet:
        addresses = [node.address for node in state.nodes.values()]
        found = free_subnet(cluster, networks, addresses, node_subnets)
        if found is None:
            raise NotFound(
                "could not find an available, non-overlapping IPv4 address pool among the defaults "
                "to assign to the network"
            )
        return found
    subnet = _parse_subnet("subnet", wish.subnet)
    if subnet.prefixlen > SMALLEST_SUBNET:
        raise InvalidArgument(f"invalid subnet {wish.subnet}: an overlay network needs at least a /{SMALLEST_SUBNET}")
    for use, kept in _NOT_FOR_NETWORKS:
        if subnet.overlaps(kept):
            raise InvalidArgument(f"invalid subnet {wish.subnet}: {kept} is reserved for {use}")
    for node in state.nodes.values():
        if node.address and IPv4Address(node.address) in subnet:
            raise InvalidArgument(
                f"invalid subnet {wish.subnet}: node {node.description.hostname} has the address {node.address} and "
                "would become unreachable"
            )
    others = [network for network in networks if overlaps(str(subnet), network.subnet)]
    if others and all(network.removing for network in others):
        raise Forbidden(
            f"{POOL_OVERLAPS}: network {others[0].name} was removed, but its tasks are still stopping: try again when "
            "they have stopped"
        )
    if others:
        raise Forbidden(POOL_OVERLAPS)
    return str(subnet)


def _address_range(text: str, subnet: str, taken: Iterable[str]) -> str:
    if not text:
        return ""
    part = _parse_subnet("ip-range", text)
    whole = IPv4Network(subnet)
    if not part.subnet_of(whole):
        raise InvalidArgument(f"no matching subnet for range {text}")
    # No node has the first address: by Docker's custom it is the gateway's.
    ends = (whole[0], whole[1], whole[-1])
    unusable = {*ends, *map(IPv4Address, taken)}
    if part.num_addresses <= len(unusable) and unusable.issuperset(part):
        raise InvalidArgument(f"invalid ip-range {text}: it has no address for tasks")
    return str(part)


def _check_reserved(pairs: Labels, subnet: str, gateway: str) -> None:
    taken = {gateway}
    for _, text in pairs:
        address = _address("auxiliary address", text, subnet)
        if address in taken:
            raise Forbidden(f"auxiliary address {text}: Address already in use")
        taken.add(address)


def _address(what: str, text: str, subnet: str) -> str:
    whole = IPv4Network(subnet)
    try:
        address = IPv4Address(text)
    except AddressValueError as error:
        raise InvalidArgument(f"invalid {what} {text}: invalid address") from error
    if address not in whole:
        raise InvalidArgument(f"no matching subnet for {what.replace('auxiliary address', 'aux-address')} {text}")
    if address in (whole.network_address, whole.broadcast_address):
        raise InvalidArgument(f"invalid {what} {text}: it is the first or the last address of {subnet}")
    return str(address)


def _parse_subnet(what: str, text: str) -> IPv4Network:
    try:
        subnet = IPv4Network(text, strict=False)
    except (AddressValueError, NetmaskValueError, ValueError) as error:
        raise InvalidArgument(f"invalid network config:\ninvalid {what} {text}: invalid CIDR block notation") from error
    if "/" not in text:
        raise InvalidArgument(f"invalid network config:\ninvalid {what} {text}: invalid CIDR block notation")
    if str(subnet) != text:
        raise InvalidArgument(f"invalid network config:\ninvalid {what} {text}: it should be {subnet}")
    return subnet
