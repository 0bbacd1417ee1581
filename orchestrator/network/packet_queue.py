"""Receives the TCP segments that the firewall diverts (NFQUEUE). The kernel holds each until it is accepted.

Layouts: include/uapi/linux/netfilter/nfnetlink_queue.h. All functions raise `OSError`.
"""

import socket
import struct
from collections.abc import Callable

from orchestrator import clock
from orchestrator.network import netlink
from orchestrator.network.balancing.segment_rules import QUEUE, Segment, parse_segment, with_data

_VERDICT, _CONFIGURE = 0x301, 0x302
_HEADER = struct.pack(">BBH", socket.AF_UNSPEC, 0, QUEUE)
_BIND = netlink.attribute(1, struct.pack(">BxH", 1, socket.AF_INET))
_COPY_WHOLE_PACKETS = netlink.attribute(2, struct.pack(">IB", 0xFFFF, 2))
_FLAGS = struct.pack(">I", 1 | 4)
"""A full queue accepts packets instead of dropping them, and large ones are not segmented for it."""
_SET_FLAGS = netlink.attribute(4, _FLAGS) + netlink.attribute(5, _FLAGS)
_HOLD_NOTHING = netlink.attribute(3, bytes(4))
_PACKET_HEADER, _VERDICT_HEADER, _PAYLOAD, _UNTRUNCATED_LENGTH = 1, 2, 10, 13
_INPUT_HOOK, _ACCEPT = 1, 1
_SO_RCVBUFFORCE, _SOL_NETLINK, _NETLINK_NO_ENOBUFS = 33, 270, 5
_QUEUE_BYTES, _MESSAGE_BYTES = 8 << 20, 1 << 17
_BATCH_S = 0.005
"""How long one call handles packets, so that a busy task cannot starve the event loop."""


def open_queue() -> socket.socket:
    """Bind the queue in the calling thread's network namespace."""
    queue = netlink.open_socket(netlink.NETFILTER)
    try:
        queue.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _QUEUE_BYTES)
        queue.setsockopt(_SOL_NETLINK, _NETLINK_NO_ENOBUFS, 1)
        settings = _HEADER + _BIND + _COPY_WHOLE_PACKETS + _SET_FLAGS
        netlink.transact(queue, netlink.message(_CONFIGURE, netlink.REQUEST | netlink.ACK, settings))
    except OSError:
        queue.close()
        raise
    queue.setblocking(False)
    return queue


def flush(queue: socket.socket, inspect: Callable[[Segment], bytes]) -> None:
    """Let all segments pass from now on. The kernel would drop those that are queued when the socket is closed."""
    queue.send(netlink.message(_CONFIGURE, netlink.REQUEST, _HEADER + _HOLD_NOTHING))
    pass_segments(queue, inspect, seconds=1.0)


def pass_segments(queue: socket.socket, inspect: Callable[[Segment], bytes], seconds: float = _BATCH_S) -> None:
    """Inspect waiting segments, and let each pass with the data that `inspect` returns."""
    deadline = clock.monotonic() + seconds
    while clock.monotonic() < deadline:
        try:
            received = queue.recv(_MESSAGE_BYTES)
        except BlockingIOError:
            return
        for kind, body in netlink.split_messages(received):
            if kind != netlink.ERROR:  # the kernel drops queued packets when their interface disappears
                _pass(queue, netlink.attributes(body[len(_HEADER) :]), inspect)


def _pass(queue: socket.socket, queued: dict[int, bytes], inspect: Callable[[Segment], bytes]) -> None:
    packet_id, hook = struct.unpack(">I2xB", queued[_PACKET_HEADER])
    verdict = netlink.attribute(_VERDICT_HEADER, struct.pack(">II", _ACCEPT, packet_id))
    try:
        if _UNTRUNCATED_LENGTH not in queued:
            segment = parse_segment(queued[_PAYLOAD], clock.now(), is_from_client=hook == _INPUT_HOOK)
            if (data := inspect(segment)) != segment.data:
                verdict += netlink.attribute(_PAYLOAD, with_data(queued[_PAYLOAD], data))
    finally:
        queue.send(netlink.message(_VERDICT, netlink.REQUEST, _HEADER + verdict))
