"""Adds virtual IPs to this node's bridges, so that the node responds at them, but only to its own tasks.

The addresses of tasks that have just exited are added temporarily too (`released_addresses_rules`).

Blocking, over netlink. `ingress_rules.virtual_ips` lists the desired addresses. The balancing rules for an
address must be active before it is added to its bridge, and as long as it is there.

Each has the global scope, so that the kernel lists it after the gateway. A starting engine takes a bridge's first
address for the gateway, and loses the network if that is another one.

Containers cache an IPv4 address's MAC address for up to a minute, and would keep sending to a stale one, so changes are
announced over ARP (RFC 826 and 5227).
"""

import errno
import struct
import time
from collections.abc import Collection, Mapping
from ipaddress import IPv4Address
from socket import AF_PACKET, SOCK_RAW, socket

from orchestrator.network import rtnetlink
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX
from orchestrator.network.rtnetlink import BRIDGE, VETH, indexes

BridgeAddress = tuple[str, str]
"""(bridge, IPv4 address)."""
ARP_TIMEOUT_S = 0.3
"""Timeout for a container's ARP reply."""
_BROADCAST_MAC, _ZERO_MAC = b"\xff" * 6, bytes(6)
_ARP = 0x0806
_FRAME = struct.Struct(">6s6sH HHBBH 6s4s6s4s")
_ETHERNET, _IPV4 = 1, 0x0800
_REQUEST, _REPLY = 1, 2
_PORT_IS_DOWN = (errno.ENODEV, errno.ENXIO, errno.ENETDOWN, errno.ENOBUFS)


class BridgeAddresses:
    """The virtual IPs in the network namespace of the calling thread. Methods raise `OSError`."""

    def prune(self, desired: Collection[BridgeAddress]) -> None:
        """Remove every virtual IP that is not in `desired` from its bridge."""
        bridges = indexes(BRIDGE, BRIDGE_PREFIX)
        for bridge, address in sorted(_present(bridges) - set(desired)):
            rtnetlink.remove_address(bridges[bridge], address)

    def has(self, desired: Collection[BridgeAddress]) -> bool:
        """Whether all addresses are present, ignoring those without a bridge."""
        return not _missing(desired)

    def add(self, desired: Collection[BridgeAddress]) -> None:
        """Add missing addresses to their bridges. Addresses without a bridge are skipped."""
        for index, (_, address) in _missing(desired):
            rtnetlink.add_address(index, address)

    def take_over(self, released: Mapping[BridgeAddress, float]) -> None:
        """Add the addresses of exited tasks, each with its lifetime in seconds, after which the kernel removes it.

        This node's tasks still cache the old container's MAC address, so each address is announced.
        """
        for index, pair in _missing(released):
            rtnetlink.add_address(index, pair[1], lifetime_s=max(int(released[pair]), 1))
            announce(*pair)


def _missing(desired: Collection[BridgeAddress]) -> list[tuple[int, BridgeAddress]]:
    """The sorted addresses that are missing from their bridge, each with the bridge's index."""
    bridges = indexes(BRIDGE, BRIDGE_PREFIX)
    missing = set(desired) - _present(bridges)
    return [(bridges[pair[0]], pair) for pair in sorted(missing) if pair[0] in bridges]


def _present(bridges: dict[str, int]) -> set[BridgeAddress]:
    """The virtual IPs on these bridges."""
    names = {index: name for name, index in bridges.items()}
    return {(names[each.index], each.address) for each in rtnetlink.addresses() if is_virtual(each, names)}


def is_virtual(address: rtnetlink.Address, bridge_indexes: Collection[int]) -> bool:
    """Whether the address is a virtual IP, or that of an exited task, on one of the cluster's bridges."""
    return address.index in bridge_indexes and address.prefix_length == rtnetlink.HOST_PREFIX_LENGTH


def announce(bridge: str, address: str) -> None:
    """Send this node's containers a gratuitous ARP that maps the address to the bridge. Raises `OSError`."""
    index = indexes(BRIDGE, bridge).get(bridge)
    ports = [link.name for link in rtnetlink.links(VETH) if link.master == index]
    with _open(bridge) as sock:
        bridge_mac: bytes = sock.getsockname()[4]
        frame = _request(bridge_mac, bridge_mac, IPv4Address(address).packed, address)
        # The bridge itself would flood the frame to other nodes too.
        for port in ports:
            try:
                sock.sendto(frame, (port, _ARP))
            except OSError as error:
                if error.errno not in _PORT_IS_DOWN:
                    raise


def announce_new_owner(bridge: str, address: str) -> None:
    """Probe for the container that now has the address, and announce its MAC address. Raises `OSError`."""
    with _open(bridge) as sock:
        bridge_mac: bytes = sock.getsockname()[4]
        sock.send(_request(bridge_mac, bridge_mac, bytes(4), address))
        deadline = time.monotonic() + ARP_TIMEOUT_S
        while (remaining := deadline - time.monotonic()) > 0:
            sock.settimeout(remaining)
            try:
                received = sock.recv(_FRAME.size)
            except TimeoutError:
                return
            mac = parse_arp_reply(received, address)
            if mac:
                sock.send(_request(bridge_mac, mac, IPv4Address(address).packed, address))
                return


def parse_arp_reply(frame: bytes, address: str) -> bytes:
    """The MAC address in an ARP reply for the address; empty for any other frame."""
    if len(frame) < _FRAME.size:
        return b""
    *_, operation, mac, sender, _, _ = _FRAME.unpack_from(frame)
    found: bytes = mac if (operation, sender) == (_REPLY, IPv4Address(address).packed) else b""
    return found


def _open(bridge: str) -> socket:
    sock = socket(AF_PACKET, SOCK_RAW)
    sock.bind((bridge, _ARP))
    return sock


def _request(source: bytes, mac: bytes, sender: bytes, target: str) -> bytes:
    head = (_BROADCAST_MAC, source, _ARP, _ETHERNET, _IPV4, 6, 4, _REQUEST)
    return _FRAME.pack(*head, mac, sender, _ZERO_MAC, IPv4Address(target).packed)
