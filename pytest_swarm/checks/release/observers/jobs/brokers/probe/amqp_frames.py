"""Extracts the frames of AMQP 0-9-1 from captured packets. Pure."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import NamedTuple

METHOD = 1
HEADER = 2
_KINDS = (METHOD, HEADER, 3, 8)  # 3 is a body, and 8 a heartbeat
_FRAME = struct.Struct("!BHI")
_FRAME_END = 0xCE
_MAX_FRAME_BYTES = 1 << 20
_IPV4 = struct.Struct("!B8xB2x4s4s")
_TCP = struct.Struct("!HHI4xBB")
_PROTOCOL_TCP = 6
_FIN_OR_RESET = 0x05
_SEQUENCE_NUMBERS = 1 << 32


class Segment(NamedTuple):
    client: str
    is_from_client: bool
    sequence: int
    data: bytes
    is_last: bool


class Frame(NamedTuple):
    kind: int
    channel: int
    payload: bytes


def segment_of(packet: bytes, port: int) -> Segment | None:
    """Return the TCP segment of an IPv4 packet, if it belongs to a connection to this port."""
    first, protocol, source, destination = _IPV4.unpack_from(packet)
    tcp = packet[4 * (first & 0xF) :]
    if protocol != _PROTOCOL_TCP or len(tcp) < _TCP.size:
        return None
    source_port, destination_port, sequence, offset, flags = _TCP.unpack_from(tcp)
    if port not in (source_port, destination_port):
        return None
    is_from_client = destination_port == port
    host, client_port = (source, source_port) if is_from_client else (destination, destination_port)
    client = f"{'.'.join(map(str, host))}:{client_port}"
    return Segment(client, is_from_client, sequence, tcp[4 * (offset >> 4) :], bool(flags & _FIN_OR_RESET))


class FrameStream:
    """Reassembles one direction of a connection. At first and after a gap, it waits for a segment to begin a frame."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._expected: int | None = None

    def add(self, segment: Segment) -> Iterator[Frame]:
        repeated = 0 if self._expected is None else (self._expected - segment.sequence) % _SEQUENCE_NUMBERS
        if repeated > _SEQUENCE_NUMBERS // 2:  # a segment was missed
            self._buffer.clear()
            repeated = 0
        if repeated >= len(segment.data):
            return
        self._expected = segment.sequence + len(segment.data)
        self._buffer += segment.data[repeated:]
        while len(self._buffer) >= _FRAME.size:
            kind, channel, size = _FRAME.unpack_from(self._buffer)
            end = _FRAME.size + size
            is_complete = len(self._buffer) > end
            if kind not in _KINDS or size > _MAX_FRAME_BYTES or (is_complete and self._buffer[end] != _FRAME_END):
                self._buffer.clear()
                return
            if not is_complete:
                return
            yield Frame(kind, channel, bytes(self._buffer[_FRAME.size : end]))
            del self._buffer[: end + 1]


class Fields:
    """Reads the fields of a frame in order. Beyond its end, they are 0 or empty."""

    def __init__(self, payload: bytes) -> None:
        self._rest = payload

    def take(self, size: int) -> bytes:
        taken = self._rest[:size]
        self._rest = self._rest[size:]
        return taken

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size), "big")

    def text(self) -> str:
        return self.take(self.number(1)).decode(errors="replace")
