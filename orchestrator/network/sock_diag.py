"""Reads socket information over netlink (sock_diag(7)): the node's listeners, and a task's connections.

Blocking. All functions raise `OSError`, and `MissingKernelOption` if the kernel lacks the sock_diag module.
Layouts: include/uapi/linux/inet_diag.h and tcp.h.
"""

import ctypes
import os
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from socket import AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP
from typing import TypeVar

from orchestrator.network.balancing.connections_rules import Activity, SocketState, TcpSocket, unmap_address
from orchestrator.network.balancing.port_rules import Listener
from orchestrator.network.netlink import (
    SOCK_DIAG,
    attributes,
    consistent_dump,
    dump,
    dump_request,
    requires_kernel_option,
)

Result = TypeVar("Result")

_BY_FAMILY = 20
_INFO = 2
"""INET_DIAG_INFO: the attribute with a socket's `tcp_info`. A request selects it with bit `_INFO - 1`."""
_REQUEST = struct.Struct("=BBBxI48x")
"""`inet_diag_req_v2`: family, protocol, extensions and state mask; then a socket id, which a dump does not need."""
_SOCKET = struct.Struct(">BB2xHH16s16s")
"""Family, state, timer and retransmissions; then local port, remote port, local address, remote address."""
_QUEUES = struct.Struct("=II")
_QUEUES_AT, _SOCKET_BYTES = 56, 72
_U32 = struct.Struct("=I")
_UNACKNOWLEDGED, _LAST_DATA_SENT, _LAST_DATA_RECV, _LAST_ACK_RECV, _PACKETS_SENT = 24, 44, 52, 56, 136
_DATA_PACKETS_RECEIVED, _DATA_PACKETS_SENT = 152, 156
"""Offsets in `tcp_info`. The times are milliseconds since the event."""
_RETRANSMISSIONS, _PROBES = 2, 3
"""Offsets of two one-byte counters in `tcp_info`."""
_EXCLUDED_STATES = frozenset({SocketState.TIME_WAIT, SocketState.CLOSE})
_STATES = sum(1 << state for state in SocketState if state not in _EXCLUDED_STATES)
_LISTENING = 1 << SocketState.LISTEN
_CLONE_NEWNET = 0x40000000
_LISTENER_STATES = {"tcp": (IPPROTO_TCP, SocketState.LISTEN), "udp": (IPPROTO_UDP, SocketState.CLOSE)}
"""Each protocol's number, and the state of its listening sockets."""
PROTOCOLS = tuple(_LISTENER_STATES)


def listeners(protocol: str) -> frozenset[Listener]:
    """The port and bound address of every listener on this node that IPv4 clients can reach."""
    number, state = _LISTENER_STATES[protocol]
    found: set[Listener | None] = set()
    for family in (AF_INET, AF_INET6):
        request = dump_request(_BY_FAMILY, _REQUEST.pack(family, number, 0, 1 << state))
        with requires_kernel_option(f"CONFIG_INET_{protocol.upper()}_DIAG"):
            found.update(_parse_listener(protocol, body) for body in consistent_dump(SOCK_DIAG, request))
    return frozenset(listener for listener in found if listener is not None)


def _parse_listener(protocol: str, body: bytes) -> Listener | None:
    family, _, port, _, packed, _ = _SOCKET.unpack_from(body)
    # A wildcard IPv6 socket is nearly always dual-stack.
    address = unmap_address(packed[:4] if family == AF_INET else packed)
    return Listener(protocol, port, str(address)) if address.version == 4 else None


def read_sockets(netns: Path) -> list[TcpSocket]:
    """The TCP sockets in a network namespace, such as `/proc/<pid>/ns/net`, with their activity."""
    return in_namespace(netns, lambda: [*_dump(AF_INET, _STATES), *_dump(AF_INET6, _STATES)])


def read_listeners(netns: Path) -> list[TcpSocket]:
    """The listening TCP sockets in a network namespace.

    Any other dump makes the kernel walk the machine's connection hash table, which takes milliseconds even when empty.
    """
    return in_namespace(netns, lambda: [*_dump(AF_INET, _LISTENING), *_dump(AF_INET6, _LISTENING)])


def _dump(family: int, states: int) -> list[TcpSocket]:
    request = dump_request(_BY_FAMILY, _REQUEST.pack(family, IPPROTO_TCP, 1 << (_INFO - 1), states))
    with requires_kernel_option("CONFIG_INET_TCP_DIAG"):
        # An interrupted dump is acceptable: the sockets that matter exist throughout.
        return [parse_socket(body) for body in dump(SOCK_DIAG, request)[0]]


def parse_socket(body: bytes) -> TcpSocket:
    """Parse one message of a socket dump."""
    family, state, port, remote_port, local, remote = _SOCKET.unpack_from(body)
    length = 4 if family == AF_INET else 16
    info = attributes(body[_SOCKET_BYTES:]).get(_INFO, b"")
    activity = _parse_activity(info, body) if len(info) >= _DATA_PACKETS_SENT + _U32.size else None
    local_address, remote_address = unmap_address(local[:length]), unmap_address(remote[:length])
    return TcpSocket(local_address, port, remote_address, SocketState(state), activity, remote_port)


def _parse_activity(info: bytes, body: bytes) -> Activity:
    def read_u32(offset: int) -> int:
        value: int = _U32.unpack_from(info, offset)[0]
        return value

    unread, unsent = _QUEUES.unpack_from(body, _QUEUES_AT)
    return Activity(
        last_data_sent=read_u32(_LAST_DATA_SENT) / 1000,
        last_data_recv=read_u32(_LAST_DATA_RECV) / 1000,
        last_ack_recv=read_u32(_LAST_ACK_RECV) / 1000,
        pure_acks=read_u32(_PACKETS_SENT) - read_u32(_DATA_PACKETS_SENT),
        has_received=bool(read_u32(_DATA_PACKETS_RECEIVED)),
        has_sent=bool(read_u32(_DATA_PACKETS_SENT)),
        has_pending_data=bool(unread or unsent or read_u32(_UNACKNOWLEDGED)),
        retries=max(info[_RETRANSMISSIONS], info[_PROBES]),
    )


def in_namespace(netns: Path, call: Callable[[], Result]) -> Result:
    """Run `call` in the namespace, on a disposable thread that never leaves it."""

    def run() -> Result:
        descriptor = os.open(netns, os.O_RDONLY | os.O_CLOEXEC)
        try:
            libc = ctypes.CDLL(None, use_errno=True)
            if libc.setns(descriptor, _CLONE_NEWNET):
                error_code = ctypes.get_errno()
                raise OSError(error_code, f"network namespace {netns}: {os.strerror(error_code)}")
        finally:
            os.close(descriptor)
        return call()

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(run).result()
