"""Decodes Docker's multiplexed log stream. No I/O, so that tests can feed it byte by byte.

Format: header of 8 bytes (stream number, three zero bytes, big-endian length), then that many bytes (Docker Engine API,
ContainerAttach, "Stream format").
"""

from collections.abc import Iterator

_HEADER_BYTES = 8
STDOUT = 1
MAX_FRAME_BYTES = 64 * 1024
"""A longer frame is split into chunks of at most this size, so the buffer stays small."""


class Demultiplexer:
    """Incrementally splits a log stream into (stream number, payload) pairs.

    The log of a container with a TTY is not multiplexed: all of it is standard output.
    """

    def __init__(self, *, is_multiplexed: bool = True) -> None:
        self._is_multiplexed = is_multiplexed
        self._buffer = bytearray()
        self._stream = 0
        self._remaining = 0

    def feed(self, data: bytes) -> Iterator[tuple[int, bytes]]:
        """Yield the payloads that `data` completes."""
        if not self._is_multiplexed:
            yield STDOUT, data
            return
        self._buffer += data
        while True:
            if not self._remaining and not self._read_header():
                return
            size = min(self._remaining, MAX_FRAME_BYTES)
            if len(self._buffer) < size:
                return
            payload = bytes(self._buffer[:size])
            del self._buffer[:size]
            self._remaining -= size
            if payload:
                yield self._stream, payload

    def _read_header(self) -> bool:
        if len(self._buffer) < _HEADER_BYTES:
            return False
        self._stream = self._buffer[0]
        self._remaining = int.from_bytes(self._buffer[4:_HEADER_BYTES], "big")
        del self._buffer[:_HEADER_BYTES]
        return True
