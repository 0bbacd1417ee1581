"""Reads and changes interfaces, their IPv4 addresses, neighbours and tunnel peers in the kernel.

Written by hand, because a library for this takes a quarter of a second to import, which each node would spend while it
joins. Blocking: call it in a thread. Everything happens in the network namespace of that thread. All functions raise
`OSError`. Adding and removing are idempotent.

Layouts: include/uapi/linux/rtnetlink.h, if_link.h, if_addr.h and neighbour.h.
"""

import errno
import os
import socket
import struct
from collections.abc import Collection, Iterator
from ipaddress import IPv4Address

from msgspec import Struct

from orchestrator.network.netlink import ROUTE, attribute, attributes, change, dump_request, split_messages, whole_list

BRIDGE, VXLAN, VETH = "bridge", "vxlan", "veth"

_NEW_LINK, _DELETE_LINK, _GET_LINK = 16, 17, 18
_NEW_ADDRESS, _DELETE_ADDRESS, _GET_ADDRESS = 20, 21, 22
_NEW_NEIGHBOUR, _DELETE_NEIGHBOUR, _GET_NEIGHBOUR = 28, 29, 30
_IF_ABSENT, _APPEND = 0x600, 0x800 | 0x400
_IPV4, _BRIDGE_FAMILY = 2, 7
_LINK = struct.Struct("=BxHiII")
_ADDRESS = struct.Struct("=BBBBI")
_NEIGHBOUR = struct.Struct("=BxHiHBB")
_NUMBER = struct.Struct("=I")
_PORT = struct.Struct(">H")

_LINK_NAME, _LINK_MTU, _LINK_MASTER, _LINK_INFO, _LINK_FILTER = 3, 4, 10, 18, 29
_INFO_KIND, _INFO_DATA, _INFO_PORT_DATA = 1, 2, 5
_PORT_HAIRPIN = 4
_VXLAN_ID, _VXLAN_LEARNING, _VXLAN_PORT = 1, 7, 15
_WITHOUT_STATISTICS = _NUMBER.pack(8)
_ADDRESS_OF_PEER, _ADDRESS_LOCAL, _ADDRESS_LIFETIME = 1, 2, 6
_LIFETIME = struct.Struct("=4I")
"""In seconds: how long it is preferred, and how long valid. The kernel fills in the rest."""
_FOR_EVER = 0xFFFFFFFF
_NEIGHBOUR_ADDRESS, _NEIGHBOUR_HARDWARE = 1, 2

_FLAG_UP = 1
_STATE_NO_ARP, _STATE_PERMANENT = 0x40, 0x80
_ENTRY_OF_DEVICE = 2
"""The forwarding entry is the tunnel's own, not that of its bridge."""
_ANY_HARDWARE = bytes(6)
"""The forwarding entry for destinations without an entry of their own. Here these are all destinations."""
WHOLE_ADDRESS, SCOPE_HOST = 32, 254
"""Prefix length and scope of the addresses that we add. The kernel uses such an address as a source only in answers."""
_MONITORED = 0x1 | 0x4 | 0x10
"""The groups of messages about interfaces, neighbours and IPv4 addresses. Among neighbours are the peers of tunnels."""
_BUFFER_BYTES = 1 << 16


class Link(Struct, frozen=True):
    kind: str
    """Empty for hardware and the loopback."""
    name: str
    index: int
    master: int
    """Index of the bridge that it is enslaved to; 0 = none."""
    is_up: bool
    vni: int = 0
    """Tunnels only, as is the port."""
    port: int = 0
    has_hairpin: bool = False
    """Whether its bridge may send a frame back through it."""


class Address(Struct, frozen=True):
    index: int
    address: str
    prefix_length: int
    scope: int


def links(kind: str = "", prefix: str = "") -> list[Link]:
    """The interfaces, or those of one kind whose names have this prefix."""
    body = _LINK.pack(0, 0, 0, 0, 0) + attribute(_LINK_FILTER, _WITHOUT_STATISTICS)
    if kind:
        body += attribute(_LINK_INFO, attribute(_INFO_KIND, kind.encode() + b"\0"))
    # A kernel that has no interface of a kind yet may not know it, and then lists all.
    return [
        link
        for link in map(parse_link, whole_list(ROUTE, dump_request(_GET_LINK, body)))
        if kind in ("", link.kind) and link.name.startswith(prefix)
    ]


def indexes(kind: str, prefix: str) -> dict[str, int]:
    """Name -> index of such interfaces."""
    return {link.name: link.index for link in links(kind, prefix)}


def addresses() -> list[Address]:
    request = dump_request(_GET_ADDRESS, _ADDRESS.pack(_IPV4, 0, 0, 0, 0))
    return [parse_address(body) for body in whole_list(ROUTE, request)]


def looked_up_neighbours() -> list[tuple[int, str]]:
    """(interface, IPv4 address) where the kernel has looked up the hardware address, and was not told it for good."""
    return [(index, address) for index, state, address, _ in _neighbours(_IPV4) if not state & _STATE_PERMANENT]


def tunnel_peers() -> dict[int, list[str]]:
    """Index of a tunnel -> addresses of the nodes that get its frames."""
    found: dict[int, list[str]] = {}
    for index, _, address, hardware in _neighbours(_BRIDGE_FAMILY):
        if address and hardware == _ANY_HARDWARE:
            found.setdefault(index, []).append(address)
    return found


def parse_link(body: bytes) -> Link:
    """An interface, from one message of the list."""
    _, _, index, flags, _ = _LINK.unpack_from(body)
    entry = attributes(body[_LINK.size :])
    info = attributes(entry.get(_LINK_INFO, b""))
    kind = _text(info.get(_INFO_KIND, b""))
    tunnel = attributes(info.get(_INFO_DATA, b"")) if kind == VXLAN else {}
    return Link(
        kind=kind,
        name=_text(entry[_LINK_NAME]),
        index=index,
        master=_NUMBER.unpack(entry[_LINK_MASTER])[0] if _LINK_MASTER in entry else 0,
        is_up=bool(flags & _FLAG_UP),
        vni=_NUMBER.unpack(tunnel[_VXLAN_ID])[0] if _VXLAN_ID in tunnel else 0,
        port=_PORT.unpack(tunnel[_VXLAN_PORT])[0] if _VXLAN_PORT in tunnel else 0,
        has_hairpin=kind == VETH and attributes(info.get(_INFO_PORT_DATA, b"")).get(_PORT_HAIRPIN) == b"\1",
    )


def parse_address(body: bytes) -> Address:
    """An address, from one message of the list."""
    _, prefix_length, _, scope, index = _ADDRESS.unpack_from(body)
    return Address(index, _ipv4(attributes(body[_ADDRESS.size :]).get(_ADDRESS_LOCAL, b"")), prefix_length, scope)


def _neighbours(family: int) -> Iterator[tuple[int, int, str, bytes]]:
    """(index, state, IPv4 address, hardware address)."""
    request = dump_request(_GET_NEIGHBOUR, _NEIGHBOUR.pack(family, 0, 0, 0, 0, 0))
    for body in whole_list(ROUTE, request):
        _, _, index, state, _, _ = _NEIGHBOUR.unpack_from(body)
        entry = attributes(body[_NEIGHBOUR.size :])
        yield index, state, _ipv4(entry.get(_NEIGHBOUR_ADDRESS, b"")), entry.get(_NEIGHBOUR_HARDWARE, b"")


def _text(payload: bytes) -> str:
    return payload.rstrip(b"\0").decode(errors="replace")


def _ipv4(payload: bytes) -> str:
    return str(IPv4Address(payload)) if len(payload) == 4 else ""


def add_tunnel(name: str, vni: int, port: int, mtu: int) -> None:
    """Create a VXLAN device that learns no addresses."""
    data = attribute(_VXLAN_ID, _NUMBER.pack(vni)) + attribute(_VXLAN_LEARNING, b"\0")
    data += attribute(_VXLAN_PORT, _PORT.pack(port))
    info = attribute(_INFO_KIND, VXLAN.encode()) + attribute(_INFO_DATA, data)
    entry = attribute(_LINK_NAME, name.encode() + b"\0") + attribute(_LINK_MTU, _NUMBER.pack(mtu))
    _change(_NEW_LINK, _LINK.pack(0, 0, 0, 0, 0) + entry + attribute(_LINK_INFO, info), flags=_IF_ABSENT)


def delete_link(index: int) -> None:
    _change(_DELETE_LINK, _LINK.pack(0, 0, index, 0, 0))


def attach_link(index: int, bridge: int) -> None:
    """Attach an interface to a bridge, and activate it."""
    _change(_NEW_LINK, _LINK.pack(0, 0, index, _FLAG_UP, _FLAG_UP) + attribute(_LINK_MASTER, _NUMBER.pack(bridge)))


def enable_hairpin(index: int) -> None:
    """Let a bridge send frames back through this port. The port may have left the bridge by now."""
    info = attribute(_LINK_INFO, attribute(_INFO_PORT_DATA, attribute(_PORT_HAIRPIN, b"\1")))
    _change(_NEW_LINK, _LINK.pack(0, 0, index, 0, 0) + info, ignored=(errno.ENODEV, errno.EOPNOTSUPP))


def add_peer(tunnel: int, address: str) -> None:
    """Send the tunnel's frames to this node, too."""
    _change(_NEW_NEIGHBOUR, _peer(tunnel, address), flags=_APPEND, ignored=(errno.EEXIST,))


def remove_peer(tunnel: int, address: str) -> None:
    """Send the tunnel's frames no longer to this node."""
    _change(_DELETE_NEIGHBOUR, _peer(tunnel, address), ignored=(errno.ENOENT, errno.ESRCH))


def forget_neighbour(index: int, address: str) -> None:
    """Make the kernel look up the address again."""
    entry = attribute(_NEIGHBOUR_ADDRESS, IPv4Address(address).packed)
    header = _NEIGHBOUR.pack(_IPV4, 0, index, 0, 0, 0)
    _change(_DELETE_NEIGHBOUR, header + entry, ignored=(errno.ENOENT, errno.ESRCH))


def add_address(index: int, address: str, lasts_s: int = _FOR_EVER) -> None:
    """Give an interface an address. The kernel removes it after `lasts_s`."""
    lifetime = attribute(_ADDRESS_LIFETIME, _LIFETIME.pack(lasts_s, lasts_s, 0, 0))
    _change(_NEW_ADDRESS, _address(index, address) + lifetime, flags=_IF_ABSENT, ignored=(errno.EEXIST,))


def remove_address(index: int, address: str) -> None:
    _change(_DELETE_ADDRESS, _address(index, address), ignored=(errno.EADDRNOTAVAIL, errno.ENODEV))


def _peer(tunnel: int, address: str) -> bytes:
    header = _NEIGHBOUR.pack(_BRIDGE_FAMILY, 0, tunnel, _STATE_PERMANENT | _STATE_NO_ARP, _ENTRY_OF_DEVICE, 0)
    entry = attribute(_NEIGHBOUR_ADDRESS, IPv4Address(address).packed)
    return header + entry + attribute(_NEIGHBOUR_HARDWARE, _ANY_HARDWARE)


def _address(index: int, address: str) -> bytes:
    packed = IPv4Address(address).packed
    header = _ADDRESS.pack(_IPV4, WHOLE_ADDRESS, 0, SCOPE_HOST, index)
    return header + attribute(_ADDRESS_LOCAL, packed) + attribute(_ADDRESS_OF_PEER, packed)


def _change(kind: int, body: bytes, *, flags: int = 0, ignored: Collection[int] = ()) -> None:
    number = change(ROUTE, kind, body, flags)
    if number and number not in ignored:
        raise OSError(number, f"overlay: {os.strerror(number)}")


class ChangeMonitor:
    """Says whether any interface, address or tunnel peer has changed, so that nobody need list them all to find out.

    Nothing here blocks. The socket belongs to the network namespace of the thread that asks first. Close it after use.
    """

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def has_changed(self) -> bool:
        """Whether there may have been a change since the last call."""
        if self._socket is None:
            self._socket = _open_monitor()
            return True
        is_any = False
        while True:
            try:
                received = self._socket.recv(_BUFFER_BYTES)
            except BlockingIOError:
                return is_any
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                # There was more than it could keep.
                is_any = True
            else:
                is_any = is_any or any(not _is_lookup(kind, body) for kind, body in split_messages(received))

    def close(self) -> None:
        """Close the socket. The next call of `has_changed` opens another."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def _open_monitor() -> socket.socket:
    opened = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, ROUTE)
    try:
        opened.setblocking(False)
        opened.bind((0, _MONITORED))
    except OSError:
        opened.close()
        raise
    return opened


def _is_lookup(kind: int, body: bytes) -> bool:
    """Whether the kernel has only looked up, or forgotten, the hardware address of an IPv4 address."""
    return kind in (_NEW_NEIGHBOUR, _DELETE_NEIGHBOUR) and body[0] == _IPV4
