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

MAX_PREFIX_LENGTH = 29
"""Prefix length of the smallest subnet with room for a few node gateways, a VIP and a task."""

_UNSUPPORTED_OPTIONS = {
    "encrypted": "encrypted overlay networks are not supported",
    OPTION_VNI: "VXLAN identifiers are chosen by the cluster",
}
_SPECIAL_PURPOSE_RANGES = (
    ("this host", IPv4Network("0.0.0.0/8")),
    ("loopback", IPv4Network("127.0.0.0/8")),
    ("multicast", IPv4Network("224.0.0.0/4")),
    ("broadcast and future use", IPv4Network("240.0.0.0/4")),
)
"""Special-purpose ranges that no interface may use (RFC 6890). The engine would create a bridge with any of them."""


def admit_network(
    state: ClusterState,
    cluster: Cluster,
    requested: Network,
    network_id: str,
    node_subnets: Collection[str] = (),
) -> Network:
    """Validate a requested network and allocate its id, subnet and VNI. Raises a `ClusterError` if it is rejected.

    `requested` has the user's settings; the fields that the cluster allocates are empty.
    """
    validate_name(requested.name)
    if requested.ingress and requested.attachable:
        raise InvalidArgument("ingress network cannot be attachable")
    if requested.ingress and (present := state.ingress) is not None:
        raise AlreadyExists(f"ingress network ({present.id}) is already present")
    for option, _ in requested.options:
        if option in _UNSUPPORTED_OPTIONS:
            raise InvalidArgument(_UNSUPPORTED_OPTIONS[option])
    if not re.fullmatch(r"[0-9]{1,9}", mtu := dict(requested.options).get(OPTION_MTU, "0")):
        raise InvalidArgument(f"invalid MTU value: {mtu}")
    subnet = _subnet(state, state.networks.values(), cluster, requested, node_subnets)
    gateway = _address("gateway", requested.gateway, subnet) if requested.gateway else ""
    _check_reserved(requested.reserved_addresses, subnet, gateway)
    reserved = [gateway] if gateway else []
    reserved += [address for _, address in requested.reserved_addresses]
    return replace(
        requested,
        id=network_id,
        subnet=subnet,
        vni=free_vni(state.networks.values()),
        gateway=gateway,
        address_range=_address_range(requested.address_range, subnet, reserved),
    )


def is_subnet_pending_release(state: ClusterState, cluster: Cluster, requested: Network) -> bool:
    """Whether the subnet is blocked only by removed networks whose last tasks have not terminated."""
    remaining = [network for network in state.networks.values() if not network.removing]
    if len(remaining) == len(state.networks):
        return False
    try:
        _subnet(state, remaining, cluster, requested)
    except ClusterError:
        return False
    try:
        _subnet(state, state.networks.values(), cluster, requested)
    except ClusterError:
        return True
    return False


def check_node_address(state: ClusterState, address: str) -> None:
    """Raise `InvalidArgument` if the address is inside a network's subnet, which would make the node unreachable."""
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
    requested: Network,
    node_subnets: Collection[str] = (),
) -> str:
    """Validate or allocate a subnet for `requested` that does not overlap `networks`."""
    if not requested.subnet:
        addresses = [node.address for node in state.nodes.values()]
        found = free_subnet(cluster, networks, addresses, node_subnets)
        if found is None:
            raise NotFound(
                "could not find an available, non-overlapping IPv4 address pool among the defaults "
                "to assign to the network"
            )
        return found
    subnet = _parse_subnet("subnet", requested.subnet)
    if subnet.prefixlen > MAX_PREFIX_LENGTH:
        raise InvalidArgument(
            f"invalid subnet {requested.subnet}: an overlay network needs at least a /{MAX_PREFIX_LENGTH}"
        )
    for use, reserved in _SPECIAL_PURPOSE_RANGES:
        if subnet.overlaps(reserved):
            raise InvalidArgument(f"invalid subnet {requested.subnet}: {reserved} is reserved for {use}")
    for node in state.nodes.values():
        if node.address and IPv4Address(node.address) in subnet:
            raise InvalidArgument(
                f"invalid subnet {requested.subnet}: node {node.description.hostname} has the address "
                f"{node.address} and would become unreachable"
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
    ip_range = _parse_subnet("ip-range", text)
    network = IPv4Network(subnet)
    if not ip_range.subnet_of(network):
        raise InvalidArgument(f"no matching subnet for range {text}")
    # The first host address is never allocated: by Docker's convention it is the gateway's.
    ends = (network[0], network[1], network[-1])
    unusable = {*ends, *map(IPv4Address, taken)}
    if ip_range.num_addresses <= len(unusable) and unusable.issuperset(ip_range):
        raise InvalidArgument(f"invalid ip-range {text}: it has no address for tasks")
    return str(ip_range)


def _check_reserved(pairs: Labels, subnet: str, gateway: str) -> None:
    taken = {gateway}
    for _, text in pairs:
        address = _address("auxiliary address", text, subnet)
        if address in taken:
            raise Forbidden(f"auxiliary address {text}: Address already in use")
        taken.add(address)


def _address(what: str, text: str, subnet: str) -> str:
    network = IPv4Network(subnet)
    try:
        address = IPv4Address(text)
    except AddressValueError as error:
        raise InvalidArgument(f"invalid {what} {text}: invalid address") from error
    if address not in network:
        raise InvalidArgument(f"no matching subnet for {what.replace('auxiliary address', 'aux-address')} {text}")
    if address in (network.network_address, network.broadcast_address):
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
