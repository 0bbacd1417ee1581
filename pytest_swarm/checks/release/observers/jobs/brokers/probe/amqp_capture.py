"""Follows RabbitMQ's jobs by capturing packets in its network namespace: its statistics show no individual jobs."""

from __future__ import annotations

import contextlib
import select
import socket
import sys
import time
from collections import defaultdict
from collections.abc import Mapping
from typing import Any

from pytest_swarm.checks.release.observers.jobs.brokers.probe.amqp_frames import FrameStream, segment_of
from pytest_swarm.checks.release.observers.jobs.brokers.probe.amqp_jobs import AmqpJobs
from pytest_swarm.checks.release.observers.jobs.brokers.probe.serving import serve

# From packet(7) and socket(7).
_ETH_P_ALL = 0x0003
_ETH_P_IP = 0x0800
_SO_RCVBUFFORCE = 33
_BUFFER_BYTES = 32 << 20
_PACKET_BYTES = 1 << 17
_PACKETS_PER_READ = 10_000


class Capture:
    """Follows the jobs in the packets of an AMQP broker's port. The methods raise OSError."""

    def __init__(self, plan: Mapping[str, Any]) -> None:
        self._port = plan["port"]
        self._jobs = AmqpJobs()
        self._streams: dict[tuple[str, bool], FrameStream] = defaultdict(FrameStream)
        # Only a socket for all protocols gets outgoing packets.
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(_ETH_P_ALL))
        with contextlib.suppress(PermissionError):  # a rootless engine keeps the default
            self._socket.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        self._socket.setblocking(False)

    def follow_until_input(self) -> None:
        while sys.stdin not in select.select([sys.stdin, self._socket], [], [])[0]:
            self._read()

    def report(self, request: Mapping[str, Any]) -> dict[str, Any]:
        self._jobs.queues.update(request.get("queues", ()))
        self._read()
        return {"jobs": self._jobs.jobs(), "consumers": self._jobs.consumers, "is_full": self._jobs.is_full}

    def _read(self) -> None:
        for _ in range(_PACKETS_PER_READ):
            try:
                packet, (_, protocol, *_) = self._socket.recvfrom(_PACKET_BYTES)
            except BlockingIOError:
                return
            if protocol != _ETH_P_IP or not (segment := segment_of(packet, self._port)):
                continue
            direction = segment.client, segment.is_from_client
            for frame in self._streams[direction].add(segment) if segment.data else ():
                self._jobs.add(segment.client, frame, time.time(), is_from_client=segment.is_from_client)
            if segment.is_last:
                self._streams.pop(direction, None)
                self._jobs.disconnect(segment.client, time.time())


def main() -> None:
    serve(Capture)
