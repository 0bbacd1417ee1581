"""Connects two protocols of one event loop without a socket between them.

Writes are delivered immediately. With a socket they would queue behind all other work on the loop, and the response to
a change would be sent only after every component had reacted to it.
"""

import asyncio


class _MemoryTransport(asyncio.Transport):
    """The transport of one of the two protocols."""

    def __init__(self, protocol: asyncio.Protocol) -> None:
        super().__init__()
        self.protocol = protocol
        self.other: _MemoryTransport
        self._is_closing = False
        self._has_paused = False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if not self._is_closing:
            self.other.protocol.data_received(bytes(data))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing: this transport has no buffer."""

    def can_write_eof(self) -> bool:
        return False

    def pause_reading(self) -> None:
        if not self._has_paused:
            self._has_paused = True
            self.other.protocol.pause_writing()

    def resume_reading(self) -> None:
        if self._has_paused:
            self._has_paused = False
            self.other.protocol.resume_writing()

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        if not self._is_closing:
            self._is_closing = self.other._is_closing = True
            loop = asyncio.get_running_loop()
            for end in (self, self.other):
                loop.call_soon(end.protocol.connection_lost, None)

    abort = close


def connect(first: asyncio.Protocol, second: asyncio.Protocol) -> None:
    """Connect the two protocols. Closing either end closes both."""
    ends = _MemoryTransport(first), _MemoryTransport(second)
    ends[0].other, ends[1].other = ends[1], ends[0]
    for end in ends:
        end.protocol.connection_made(end)
