"""Reads socket information over netlink (sock_diag(7)): the node's listeners, and a task's connections.

Blocking. All functions raise `OSError`, and `KernelLacks` where the kernel keeps no such list.
Layouts: include/uapi/linux/inet_diag.h and tcp.h.
"""

import ctypes
import os
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from socket import AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP
from typing import TypeVar

from orchestrator.network.balancing.connections_rules import Exchange, SocketState, TcpSocket, plain_address
from orchestrator.network.balancing.port_rules import Listener
from orchestrator.network.netlink import SOCKETS, attributes, dump_request, listed, naming_option, whole_list

Result = TypeVar("Result")

_BY_FAMILY = 20
_INFORMATION = 2
"""The attribute with a socket's `tcp_info`. The bit before it in a request asks for it."""
_REQUEST = struct.Struct("=BBBxI48x")
"""Family, protocol, extensions, a set of states; then a socket, which a list does not need."""
_SOCKET = struct.Struct(">BB2xHH16s16s")
"""Family, state, timer and retransmissions; then local port, remote port, local address, remote address."""
_QUEUES = struct.Struct("=II")
_QUEUES_AT, _SOCKET_BYTES = 56, 72
_NUMBER = struct.Struct("=I")
_UNACKNOWLEDGED, _SENT, _RECEIVED, _ACKNOWLEDGED, _PACKETS_SENT = 24, 44, 52, 56, 136
_DATA_PACKETS_RECEIVED, _DATA_PACKETS_SENT = 152, 156
"""Offsets in `tcp_info`; the times are milliseconds ago."""
_LEFT_OUT = frozenset({SocketState.TIME_WAIT, SocketState.CLOSE})
_STATES = sum(1 << state for state in SocketState if state not in _LEFT_OUT)
_LISTENING = 1 << SocketState.LISTEN
_CLONE_NEWNET = 0x40000000
_WAITING = {"tcp": (IPPROTO_TCP, SocketState.LISTEN), "udp": (IPPROTO_UDP, SocketState.CLOSE)}
"""The protocol's number, and the state of a socket that takes what comes."""
PROTOCOLS = tuple(_WAITING)


def listeners(protocol: str) -> frozenset[Listener]:
    """The servers on this node that IPv4 clients reach: which ports are taken, and by sockets of which address."""
    number, state = _WAITING[protocol]
    found: set[Listener | None] = set()
    for family in (AF_INET, AF_INET6):
        request = dump_request(_BY_FAMILY, _REQUEST.pack(family, number, 0, 1 << state))
        with naming_option(f"CONFIG_INET_{protocol.upper()}_DIAG"):
            found.update(_parse_listener(protocol, body) for body in whole_list(SOCKETS, request))
    return frozenset(listener for listener in found if listener is not None)


def _parse_listener(protocol: str, body: bytes) -> Listener | None:
    family, _, port, _, packed, _ = _SOCKET.unpack_from(body)
    if family == AF_INET:
        return Listener(protocol, port, str(IPv4Address(packed[:4])))
    address = IPv6Address(packed)
    if address.is_unspecified:
        # Nearly always such a socket takes IPv4, too.
        return Listener(protocol, port, "0.0.0.0")
    return Listener(protocol, port, str(address.ipv4_mapped)) if address.ipv4_mapped else None


def read_sockets(network: Path) -> list[TcpSocket]:
    """The TCP sockets in a network namespace, such as `/proc/<pid>/ns/net`, with what went over them."""
    return _inside(network, lambda: [*_list(AF_INET, _STATES), *_list(AF_INET6, _STATES)])


def read_listeners(network: Path) -> list[TcpSocket]:
    """The listening TCP sockets in a network namespace.

    Any other list makes the kernel walk the machine's table of connections, which takes milliseconds even when empty.
    """
    return _inside(network, lambda: [*_list(AF_INET, _LISTENING), *_list(AF_INET6, _LISTENING)])


def _list(family: int, states: int) -> list[TcpSocket]:
    request = dump_request(_BY_FAMILY, _REQUEST.pack(family, IPPROTO_TCP, 1 << (_INFORMATION - 1), states))
    with naming_option("CONFIG_INET_TCP_DIAG"):
        # Sockets come and go while the list is made: those that matter are there all the time.
        return [parse_socket(body) for body in listed(SOCKETS, request)[0]]


def parse_socket(body: bytes) -> TcpSocket:
    """A socket, from one message of the list."""
    family, state, port, _, local, remote = _SOCKET.unpack_from(body)
    length = 4 if family == AF_INET else 16
    information = attributes(body[_SOCKET_BYTES:]).get(_INFORMATION, b"")
    exchange = _exchange(information, body) if len(information) >= _DATA_PACKETS_SENT + _NUMBER.size else None
    return TcpSocket(plain_address(local[:length]), port, plain_address(remote[:length]), SocketState(state), exchange)


def _exchange(information: bytes, body: bytes) -> Exchange:
    def number(offset: int) -> int:
        value: int = _NUMBER.unpack_from(information, offset)[0]
        return value

    unread, unsent = _QUEUES.unpack_from(body, _QUEUES_AT)
    return Exchange(
        sent=number(_SENT) / 1000,
        received=number(_RECEIVED) / 1000,
        acknowledged=number(_ACKNOWLEDGED) / 1000,
        bare_acknowledgements=number(_PACKETS_SENT) - number(_DATA_PACKETS_SENT),
        has_received=bool(number(_DATA_PACKETS_RECEIVED)),
        has_sent=bool(number(_DATA_PACKETS_SENT)),
        is_under_way=bool(unread or unsent or number(_UNACKNOWLEDGED)),
    )


def _inside(network: Path, call: Callable[[], Result]) -> Result:
    """What `call` returns in that namespace, in a thread of its own: it never comes back out."""

    def run() -> Result:
        descriptor = os.open(network, os.O_RDONLY | os.O_CLOEXEC)
        try:
            library = ctypes.CDLL(None, use_errno=True)
            if library.setns(descriptor, _CLONE_NEWNET):
                number = ctypes.get_errno()
                raise OSError(number, f"network namespace {network}: {os.strerror(number)}")
        finally:
            os.close(descriptor)
        return call()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(run).result()
