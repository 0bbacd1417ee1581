"""Adds virtual addresses to this node's bridges, so that the node responds at them, but only to its own tasks.

The addresses of tasks that have just exited are added temporarily too (`released_addresses_rules`).

Blocking, over netlink. `ingress_rules.virtual_addresses` lists the desired addresses. The balancing rules for an
address must be active before it is added to its bridge, and as long as it is there.

Containers cache an IPv4 address's MAC address for up to a minute, and would keep sending to a stale one, so changes are
announced over ARP (RFC 826 and 5227).
"""

import struct
import time
from collections.abc import Collection, Mapping
from ipaddress import IPv4Address
from socket import AF_PACKET, SOCK_RAW, socket

from orchestrator.network import rtnetlink
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX
from orchestrator.network.rtnetlink import BRIDGE, indexes

BridgeAddress = tuple[str, str]
"""(bridge, IPv4 address)."""
ANSWER_S = 0.3
"""How long a container may take to say its hardware address."""
_EVERYBODY, _NOBODY = b"\xff" * 6, bytes(6)
_ARP = 0x0806
_FRAME = struct.Struct(">6s6sH HHBBH 6s4s6s4s")
_ETHERNET, _IPV4 = 1, 0x0800
_REQUEST, _REPLY = 1, 2


class BridgeAddresses:
    """The virtual addresses in the network namespace of the calling thread. Methods raise `OSError`."""

    def remove_others(self, wanted: Collection[BridgeAddress]) -> None:
        """Remove every virtual address that is not wanted from its bridge."""
        bridges = indexes(BRIDGE, BRIDGE_PREFIX)
        for bridge, address in sorted(_present(bridges).difference(wanted)):
            rtnetlink.remove_address(bridges[bridge], address)

    def has(self, wanted: Collection[BridgeAddress]) -> bool:
        """Whether none is missing, except those without a bridge."""
        bridges = indexes(BRIDGE, BRIDGE_PREFIX)
        return {each for each in wanted if each[0] in bridges} <= _present(bridges)

    def add(self, wanted: Collection[BridgeAddress]) -> None:
        """Add missing addresses to their bridges. Addresses without a bridge are skipped."""
        for index, (_, address) in _missing(wanted):
            rtnetlink.add_address(index, address)

    def take_over(self, released: Mapping[BridgeAddress, float]) -> None:
        """Add the addresses of tasks that have ended, each for so many seconds: the kernel removes it after that.

        This node's tasks still know the hardware address of the container, so they are told.
        """
        for index, place in _missing(released):
            rtnetlink.add_address(index, place[1], lasts_s=max(int(released[place]), 1))
            announce(*place)


def _missing(wanted: Collection[BridgeAddress]) -> list[tuple[int, BridgeAddress]]:
    """Those that are not on their bridge, each with the bridge's index, sorted."""
    bridges = indexes(BRIDGE, BRIDGE_PREFIX)
    missing = set(wanted).difference(_present(bridges))
    return [(bridges[place[0]], place) for place in sorted(missing) if place[0] in bridges]


def _present(bridges: dict[str, int]) -> set[BridgeAddress]:
    names = {index: name for name, index in bridges.items()}
    return {
        (names[each.index], each.address)
        for each in rtnetlink.addresses()
        if each.index in names and (each.prefix_length, each.scope) == (rtnetlink.WHOLE_ADDRESS, rtnetlink.SCOPE_HOST)
    }


def announce(bridge: str, address: str) -> None:
    """The bridge has the address. Raises `OSError`."""
    with _open(bridge) as link:
        own: bytes = link.getsockname()[4]
        link.send(_request(own, own, IPv4Address(address).packed, address))


def introduce(bridge: str, address: str) -> None:
    """Another container has the address: ask for it, and tell the others. Raises `OSError`."""
    with _open(bridge) as link:
        own: bytes = link.getsockname()[4]
        link.send(_request(own, own, bytes(4), address))
        deadline = time.monotonic() + ANSWER_S
        while (left := deadline - time.monotonic()) > 0:
            link.settimeout(left)
            try:
                received = link.recv(_FRAME.size)
            except TimeoutError:
                return
            hardware = owner_in(received, address)
            if hardware:
                link.send(_request(own, hardware, IPv4Address(address).packed, address))
                return


def owner_in(frame: bytes, address: str) -> bytes:
    """The hardware address that the frame gives for the address; empty if it is no answer to that."""
    if len(frame) < _FRAME.size:
        return b""
    *_, operation, hardware, sender, _, _ = _FRAME.unpack_from(frame)
    found: bytes = hardware if (operation, sender) == (_REPLY, IPv4Address(address).packed) else b""
    return found


def _open(bridge: str) -> socket:
    link = socket(AF_PACKET, SOCK_RAW)
    link.bind((bridge, _ARP))
    return link


def _request(source: bytes, hardware: bytes, sender: bytes, wanted: str) -> bytes:
    head = (_EVERYBODY, source, _ARP, _ETHERNET, _IPV4, 6, 4, _REQUEST)
    return _FRAME.pack(*head, hardware, sender, _NOBODY, IPv4Address(wanted).packed)
