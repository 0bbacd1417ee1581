"""Decodes Docker's multiplexed log stream. No I/O, so that tests can feed it byte by byte.

Format: header of 8 bytes (stream number, three zero bytes, big-endian length), then that many bytes (Docker Engine API,
ContainerAttach, "Stream format").
"""

from collections.abc import Iterator

_HEADER_BYTES = 8
STDOUT = 1
MAX_FRAME_BYTES = 64 * 1024
"""A longer frame is passed on in pieces of at most this size, so the buffer stays small."""


class Demultiplexer:
    """Feed it bytes as they arrive. It returns (stream number, payload) for each complete payload.

    The log of a terminal has no streams: all of it is standard output.
    """

    def __init__(self, *, has_streams: bool = True) -> None:
        self._has_streams = has_streams
        self._buffer = bytearray()
        self._stream = 0
        self._missing = 0

    def feed(self, data: bytes) -> Iterator[tuple[int, bytes]]:
        """Yield the payloads that `data` completes."""
        if not self._has_streams:
            yield STDOUT, data
            return
        self._buffer += data
        while True:
            if not self._missing and not self._read_header():
                return
            size = min(self._missing, MAX_FRAME_BYTES)
            if len(self._buffer) < size:
                return
            payload = bytes(self._buffer[:size])
            del self._buffer[:size]
            self._missing -= size
            if payload:
                yield self._stream, payload

    def _read_header(self) -> bool:
        if len(self._buffer) < _HEADER_BYTES:
            return False
        self._stream = self._buffer[0]
        self._missing = int.from_bytes(self._buffer[4:_HEADER_BYTES], "big")
        del self._buffer[:_HEADER_BYTES]
        return True
