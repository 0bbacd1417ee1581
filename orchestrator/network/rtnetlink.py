"""Reads and changes interfaces, their IPv4 addresses, neighbours and tunnel peers in the kernel.

It uses no library, because one for this takes a quarter of a second to import, which each node would spend while it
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

from orchestrator.network.netlink import (
    ROUTE,
    attribute,
    attributes,
    change,
    consistent_dump,
    dump_request,
    split_messages,
)

BRIDGE, VXLAN, VETH = "bridge", "vxlan", "veth"

_NEW_LINK, _DELETE_LINK, _GET_LINK = 16, 17, 18
_NEW_ADDRESS, _DELETE_ADDRESS, _GET_ADDRESS = 20, 21, 22
_NEW_NEIGHBOUR, _DELETE_NEIGHBOUR, _GET_NEIGHBOUR = 28, 29, 30
_CREATE_EXCLUSIVE, _APPEND = 0x600, 0x800 | 0x400
_IPV4, _BRIDGE_FAMILY = 2, 7
_LINK = struct.Struct("=BxHiII")
_ADDRESS = struct.Struct("=BBBBI")
_NEIGHBOUR = struct.Struct("=BxHiHBB")
_U32 = struct.Struct("=I")
_PORT = struct.Struct(">H")

_LINK_MAC, _LINK_NAME, _LINK_MTU, _LINK_MASTER, _LINK_INFO, _LINK_EXT_MASK = 1, 3, 4, 10, 18, 29
_INFO_KIND, _INFO_DATA, _INFO_SLAVE_DATA = 1, 2, 5
_PORT_HAIRPIN = 4
_VXLAN_ID, _VXLAN_LEARNING, _VXLAN_PORT = 1, 7, 15
_FILTER_SKIP_STATS = _U32.pack(8)
_IFA_ADDRESS, _IFA_LOCAL, _IFA_CACHEINFO = 1, 2, 6
_LIFETIME = struct.Struct("=4I")
"""`ifa_cacheinfo`: preferred and valid lifetime in seconds. The kernel fills in the rest."""
_INFINITE_LIFETIME = 0xFFFFFFFF
_NEIGHBOUR_ADDRESS, _NEIGHBOUR_MAC = 1, 2

_FLAG_UP = 1
_STATE_NO_ARP, _STATE_PERMANENT = 0x40, 0x80
_FLAG_SELF = 2
"""NTF_SELF: the FDB entry belongs to the VXLAN device, not to its bridge."""
_DEFAULT_MAC = bytes(6)
"""The MAC address of the default FDB entry, for destinations without their own. Here that is all destinations."""
HOST_PREFIX_LENGTH = 32
SCOPE_GLOBAL, SCOPE_HOST = 0, 254
_MONITORED = 0x1 | 0x4 | 0x10
"""Multicast groups for links, neighbours and IPv4 addresses. Neighbours include the FDB entries of tunnels."""
_BUFFER_BYTES = 1 << 16


class Link(Struct, frozen=True):
    kind: str
    """The link type; empty for physical devices and the loopback."""
    name: str
    index: int
    master: int
    """Index of the bridge that the link is enslaved to; 0 = none."""
    is_up: bool
    vni: int = 0
    """Only VXLAN devices have `vni` and `port`."""
    port: int = 0
    has_hairpin: bool = False
    """Whether the bridge may send a frame back out of the port on which it arrived."""
    mac: str = ""


class Address(Struct, frozen=True):
    index: int
    address: str
    prefix_length: int
    scope: int


def links(kind: str = "", prefix: str = "") -> list[Link]:
    """List the interfaces, optionally filtered by kind and name prefix."""
    body = _LINK.pack(0, 0, 0, 0, 0) + attribute(_LINK_EXT_MASK, _FILTER_SKIP_STATS)
    if kind:
        body += attribute(_LINK_INFO, attribute(_INFO_KIND, kind.encode() + b"\0"))
    # A kernel that has no interface of this kind yet may not know the kind, and then lists all interfaces.
    return [
        link
        for link in map(parse_link, consistent_dump(ROUTE, dump_request(_GET_LINK, body)))
        if kind in ("", link.kind) and link.name.startswith(prefix)
    ]


def indexes(kind: str, prefix: str) -> dict[str, int]:
    """Map the names of matching interfaces to their indexes."""
    return {link.name: link.index for link in links(kind, prefix)}


def addresses() -> list[Address]:
    request = dump_request(_GET_ADDRESS, _ADDRESS.pack(_IPV4, 0, 0, 0, 0))
    return [parse_address(body) for body in consistent_dump(ROUTE, request)]


def dynamic_neighbours() -> list[tuple[int, str]]:
    """(interface index, IPv4 address) of every neighbour entry that is not permanent."""
    return [(index, address) for index, state, address, _ in _neighbours(_IPV4) if not state & _STATE_PERMANENT]


def tunnel_peers() -> dict[int, list[str]]:
    """Map each tunnel's index to the addresses of the nodes that receive its frames."""
    found: dict[int, list[str]] = {}
    for index, _, address, mac in _neighbours(_BRIDGE_FAMILY):
        if address and mac == _DEFAULT_MAC:
            found.setdefault(index, []).append(address)
    return found


def parse_link(body: bytes) -> Link:
    """Parse one message of a link dump."""
    _, _, index, flags, _ = _LINK.unpack_from(body)
    entry = attributes(body[_LINK.size :])
    info = attributes(entry.get(_LINK_INFO, b""))
    kind = _text(info.get(_INFO_KIND, b""))
    tunnel = attributes(info.get(_INFO_DATA, b"")) if kind == VXLAN else {}
    return Link(
        kind=kind,
        name=_text(entry[_LINK_NAME]),
        index=index,
        master=_U32.unpack(entry[_LINK_MASTER])[0] if _LINK_MASTER in entry else 0,
        is_up=bool(flags & _FLAG_UP),
        vni=_U32.unpack(tunnel[_VXLAN_ID])[0] if _VXLAN_ID in tunnel else 0,
        port=_PORT.unpack(tunnel[_VXLAN_PORT])[0] if _VXLAN_PORT in tunnel else 0,
        has_hairpin=kind == VETH and attributes(info.get(_INFO_SLAVE_DATA, b"")).get(_PORT_HAIRPIN) == b"\1",
        mac=entry.get(_LINK_MAC, b"").hex(":"),
    )


def parse_address(body: bytes) -> Address:
    """Parse one message of an address dump."""
    _, prefix_length, _, scope, index = _ADDRESS.unpack_from(body)
    return Address(index, _ipv4(attributes(body[_ADDRESS.size :]).get(_IFA_LOCAL, b"")), prefix_length, scope)


def _neighbours(family: int) -> Iterator[tuple[int, int, str, bytes]]:
    """Yield (index, state, IPv4 address, MAC address) of each neighbour entry."""
    request = dump_request(_GET_NEIGHBOUR, _NEIGHBOUR.pack(family, 0, 0, 0, 0, 0))
    for body in consistent_dump(ROUTE, request):
        _, _, index, state, _, _ = _NEIGHBOUR.unpack_from(body)
        entry = attributes(body[_NEIGHBOUR.size :])
        yield index, state, _ipv4(entry.get(_NEIGHBOUR_ADDRESS, b"")), entry.get(_NEIGHBOUR_MAC, b"")


def _text(payload: bytes) -> str:
    return payload.rstrip(b"\0").decode(errors="replace")


def _ipv4(payload: bytes) -> str:
    return str(IPv4Address(payload)) if len(payload) == 4 else ""


def add_tunnel(name: str, vni: int, port: int, mtu: int) -> None:
    """Create a VXLAN device with address learning disabled."""
    data = attribute(_VXLAN_ID, _U32.pack(vni)) + attribute(_VXLAN_LEARNING, b"\0")
    data += attribute(_VXLAN_PORT, _PORT.pack(port))
    info = attribute(_INFO_KIND, VXLAN.encode()) + attribute(_INFO_DATA, data)
    entry = attribute(_LINK_NAME, name.encode() + b"\0") + attribute(_LINK_MTU, _U32.pack(mtu))
    _change(_NEW_LINK, _LINK.pack(0, 0, 0, 0, 0) + entry + attribute(_LINK_INFO, info), flags=_CREATE_EXCLUSIVE)


def delete_link(index: int) -> None:
    _change(_DELETE_LINK, _LINK.pack(0, 0, index, 0, 0))


def attach_link(index: int, bridge: int) -> None:
    """Enslave an interface to a bridge, and set it up."""
    _change(_NEW_LINK, _LINK.pack(0, 0, index, _FLAG_UP, _FLAG_UP) + attribute(_LINK_MASTER, _U32.pack(bridge)))


def enable_hairpin(index: int) -> None:
    """Enable hairpin mode on a bridge port. The port may have left the bridge by now."""
    info = attribute(_LINK_INFO, attribute(_INFO_SLAVE_DATA, attribute(_PORT_HAIRPIN, b"\1")))
    _change(_NEW_LINK, _LINK.pack(0, 0, index, 0, 0) + info, ignored=(errno.ENODEV, errno.EOPNOTSUPP))


def add_peer(tunnel: int, address: str) -> None:
    """Add a node to the tunnel's default FDB entry."""
    _change(_NEW_NEIGHBOUR, _peer(tunnel, address), flags=_APPEND, ignored=(errno.EEXIST,))


def remove_peer(tunnel: int, address: str) -> None:
    """Remove a node from the tunnel's default FDB entry."""
    _change(_DELETE_NEIGHBOUR, _peer(tunnel, address), ignored=(errno.ENOENT, errno.ESRCH))


def delete_neighbour(index: int, address: str) -> None:
    """Delete a neighbour entry, so that the kernel resolves the address again."""
    entry = attribute(_NEIGHBOUR_ADDRESS, IPv4Address(address).packed)
    header = _NEIGHBOUR.pack(_IPV4, 0, index, 0, 0, 0)
    _change(_DELETE_NEIGHBOUR, header + entry, ignored=(errno.ENOENT, errno.ESRCH))


def add_address(index: int, address: str, lifetime_s: int = _INFINITE_LIFETIME) -> None:
    """Add an address to an interface. The kernel removes it after `lifetime_s`."""
    lifetime = attribute(_IFA_CACHEINFO, _LIFETIME.pack(lifetime_s, lifetime_s, 0, 0))
    _change(_NEW_ADDRESS, _address(index, address) + lifetime, flags=_CREATE_EXCLUSIVE, ignored=(errno.EEXIST,))


def remove_address(index: int, address: str) -> None:
    _change(_DELETE_ADDRESS, _address(index, address), ignored=(errno.EADDRNOTAVAIL, errno.ENODEV))


def _peer(tunnel: int, address: str) -> bytes:
    header = _NEIGHBOUR.pack(_BRIDGE_FAMILY, 0, tunnel, _STATE_PERMANENT | _STATE_NO_ARP, _FLAG_SELF, 0)
    entry = attribute(_NEIGHBOUR_ADDRESS, IPv4Address(address).packed)
    return header + entry + attribute(_NEIGHBOUR_MAC, _DEFAULT_MAC)


def _address(index: int, address: str) -> bytes:
    packed = IPv4Address(address).packed
    header = _ADDRESS.pack(_IPV4, HOST_PREFIX_LENGTH, 0, SCOPE_GLOBAL, index)
    return header + attribute(_IFA_LOCAL, packed) + attribute(_IFA_ADDRESS, packed)


def _change(kind: int, body: bytes, *, flags: int = 0, ignored: Collection[int] = ()) -> None:
    error_code = change(ROUTE, kind, body, flags)
    if error_code and error_code not in ignored:
        raise OSError(error_code, f"overlay: {os.strerror(error_code)}")


class ChangeMonitor:
    """Detects changes to interfaces, addresses and tunnel peers, so that callers need not dump them all.

    No method blocks. The socket belongs to the network namespace of the first calling thread. Close it after use.
    """

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def has_changed(self) -> bool:
        """Whether there may have been a change since the last call."""
        if self._socket is None:
            self._socket = _open_monitor()
            return True
        changed = False
        while True:
            try:
                received = self._socket.recv(_BUFFER_BYTES)
            except BlockingIOError:
                return changed
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                # The receive buffer overflowed.
                changed = True
            else:
                changed = changed or any(not _is_arp_update(kind, body) for kind, body in split_messages(received))

    def close(self) -> None:
        """Close the socket. The next call of `has_changed` opens another."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def _open_monitor() -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, ROUTE)
    try:
        sock.setblocking(False)
        sock.bind((0, _MONITORED))
    except OSError:
        sock.close()
        raise
    return sock


def _is_arp_update(kind: int, body: bytes) -> bool:
    """Whether the message only reports an added or deleted ARP cache entry."""
    return kind in (_NEW_NEIGHBOUR, _DELETE_NEIGHBOUR) and body[0] == _IPV4
