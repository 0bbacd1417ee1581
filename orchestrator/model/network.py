"""Networks, and the configuration of each node's data plane, as plain data."""

from collections.abc import Iterable
from functools import lru_cache
from ipaddress import AddressValueError, IPv4Address, IPv4Network

from msgspec import Struct, field

from orchestrator.model.dns_records import DnsZone
from orchestrator.model.http_ingress import HttpPort
from orchestrator.model.labels import Labels
from orchestrator.model.service import PortConfig

# Arithmetic on IPv4 subnets in CIDR notation: "10.0.1.0/24". Pure.

_CACHE_SIZE = 4096


@lru_cache(_CACHE_SIZE)
def parse_subnet(text: str) -> IPv4Network:
    """Parse a subnet in CIDR notation. Raises `ValueError` if the text is malformed."""
    return IPv4Network(text)


def overlaps(one: str, other: str) -> bool:
    return parse_subnet(one).overlaps(parse_subnet(other))


def is_ipv4(text: str) -> bool:
    """Whether the text is an IPv4 address in canonical form."""
    try:
        return str(IPv4Address(text)) == text
    except AddressValueError:
        return False


INGRESS_NETWORK_NAME = "ingress"
DEFAULT_DATA_PATH_PORT = 4789
"""UDP port of VXLAN (RFC 7348)."""
FIRST_VNI = 4096
"""The first VNI that Docker allocates to overlay networks."""


class Network(Struct, frozen=True):
    """An overlay network of the cluster."""

    id: str
    name: str
    subnet: str
    """For example "10.0.0.0/24". The first address is never allocated to a task, because Docker uses it as the
    gateway."""
    vni: int
    """VXLAN network identifier."""
    driver: str = "overlay"
    ingress: bool = False
    attachable: bool = False
    internal: bool = False
    labels: Labels = ()
    options: Labels = ()
    gateway: str = ""
    """The gateway that the user requested. It is displayed but never allocated; each node has its own gateway."""
    address_range: str = ""
    """The range from which task addresses and virtual IPs are allocated; empty = the whole subnet."""
    reserved_addresses: Labels = ()
    """(hostname, address) pairs from `--aux-address`. They are displayed but never allocated."""
    last_address: str = ""
    """The most recently allocated address. Allocation continues after it, to delay the reuse of freed addresses."""
    removing: bool = False
    """Whether the user removed the network. Its name is free again, but nodes keep it until its last task
    terminates."""
    created_at: float = 0.0
    updated_at: float = 0.0
    version: int = 0


class Endpoint(Struct, frozen=True):
    """A task as a load balancer backend."""

    task_id: str
    task_name: str
    node_id: str
    address: str
    """The task's address on the ingress network; empty if it is not attached to that network."""
    addresses: tuple[tuple[str, str], ...] = ()
    """(network id, address) for each of the task's networks, including the ingress network."""
    target_port_overrides: tuple[tuple[str, int, int], ...] = field(default=(), name="deviating_ports")
    """(protocol, published port, target port) for ports whose target on this task differs from the service's current
    target. Target 0 = the task does not have the port. All other ports equal the service's."""

    @property
    def all_addresses(self) -> tuple[str, ...]:
        """The task's addresses, without duplicates."""
        own = (self.address,) if self.address else ()
        return tuple(dict.fromkeys((*own, *(address for _, address in self.addresses))))

    def address_on(self, network_id: str) -> str | None:
        """The task's address on the network; None if it is not attached to it."""
        return dict(self.addresses).get(network_id)

    def target_of(self, port: PortConfig) -> int | None:
        """The task's target port for the service's published port; None if the task does not have it."""
        for protocol, published, target in self.target_port_overrides:
            if (protocol, published) == (port.protocol, port.published_port):
                return target or None
        return port.target_port


class LoadBalancedService(Struct, frozen=True):
    """A service's load balancer configuration."""

    service_id: str
    service_name: str
    ports: tuple[PortConfig, ...]
    """Ingress-mode ports, with their allocated numbers."""
    endpoints: tuple[Endpoint, ...]
    """The endpoints that receive new connections, ordered by task id."""
    draining: tuple[Endpoint, ...] = ()
    """Withdrawn endpoints that still run. They receive no new connections, and the conntrack entries of their closed
    connections must be deleted."""
    virtual_ips: tuple[tuple[str, str], ...] = field(default=(), name="virtual_addresses")
    """Sorted (network id, VIP) pairs: what the service name resolves to on each network. A VIP that only draining tasks
    still use is retained until they finish draining."""
    terminating: tuple[Endpoint, ...] = field(default=(), name="lingering")
    """Endpoints that receive no new connections and are not being drained: they were released and are not known
    to have terminated, or their node is unresponsive. Their responses may still arrive. A task in none of the three
    lists has terminated, and its flows have ended."""
    http_ports: tuple[HttpPort, ...] = ()
    """The subset of `ports` that the HTTP ingress serves."""


class AttachedNetwork(Struct, frozen=True):
    """A cluster network to which a node is attached."""

    network_id: str
    name: str
    subnet: str
    vni: int
    gateway: str
    """The address of this node's bridge on the network."""
    internal: bool = False
    attachable: bool = False
    standalone_ip_range: str = field(default="", name="attachment_range")
    """Attachable networks only: the address range ("10.0.1.248/29") for standalone containers on this node."""
    ingress: bool = False
    labels: Labels = ()
    options: Labels = ()
    created_at: float = 0.0


class Peer(Struct, frozen=True):
    """Another node, as a VXLAN tunnel endpoint."""

    node_id: str
    address: str
    data_path_address: str = field(default="", name="data_path")
    """The peer's data path address, which tunnels use; empty = `address`."""
    standalone_ip_ranges: tuple[str, ...] = ()
    """The addresses of the peer's standalone containers, on all attachable networks."""


def other_peers(peers: Iterable[Peer], node_id: str, address: str) -> tuple[Peer, ...]:
    """The peers without the node that has this id and address, and without its entries under earlier ids."""
    return tuple(peer for peer in peers if peer.node_id != node_id and peer.address != address)


class NetworkConfiguration(Struct, frozen=True):
    """The complete desired state of one node's data plane at `revision`, never a delta."""

    revision: int = 0
    networks: tuple[AttachedNetwork, ...] = ()
    peers: tuple[Peer, ...] = ()
    """All other nodes of the cluster, ordered by node id."""
    services: tuple[LoadBalancedService, ...] = field(default=())
    dns_zones: tuple[DnsZone, ...] = field(default=(), name="names")
    """The DNS zones of the node's networks, except the ingress network, ordered by network id."""
    data_path_port: int = DEFAULT_DATA_PATH_PORT
    """UDP port of the tunnels, the same on every node."""
    down: tuple[str, ...] = ()
    """Sorted ids of the nodes that the managers have declared down."""
