"""A link with latency and packet loss between two namespaces. It needs no `netem`, which some kernels lack."""

import contextlib
import fcntl
import os
import random
import select
import struct
import threading
import time
from collections import deque

from tests.cluster.orchestrator.network.namespaces import in_namespace, ip

NEAR, FAR = "10.98.0.1", "10.98.0.2"
_TUNSETIFF, _TUN_WITHOUT_INFO = 0x400454CA, 0x1001


def _open_tunnel():
    tunnel = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tunnel, _TUNSETIFF, struct.pack("16sH22x", b"slow", _TUN_WITHOUT_INFO))
    return tunnel


def _relay(source, target, delay, loss, has_ended):
    draw, in_transit = random.Random(source), deque()
    while not has_ended.is_set():
        wait = max(in_transit[0][0] - time.monotonic(), 0) if in_transit else 0.05
        if select.select([source], [], [], wait)[0]:
            packet = os.read(source, 2048)
            if draw.random() >= loss:
                in_transit.append((time.monotonic() + delay, packet))
        while in_transit and in_transit[0][0] <= time.monotonic():
            os.write(target, in_transit.popleft()[1])


@contextlib.contextmanager
def slow_link(near, far, round_trip, loss):
    """Connect the namespaces, at the addresses NEAR and FAR. `loss` is the share of packets in each direction."""
    has_ended = threading.Event()
    with contextlib.ExitStack() as stack:
        tunnels = []
        for namespace, address in ((near, NEAR), (far, FAR)):
            tunnels.append(in_namespace(namespace, _open_tunnel))
            stack.callback(os.close, tunnels[-1])
            ip("-n", namespace, "address", "add", f"{address}/24", "dev", "slow")
            ip("-n", namespace, "link", "set", "slow", "up")
        for ends in (tunnels, tunnels[::-1]):
            relay = threading.Thread(target=_relay, args=(*ends, round_trip / 2, loss, has_ended))
            relay.start()
            stack.callback(relay.join)
            stack.callback(has_ended.set)
        yield
