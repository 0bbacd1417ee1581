"""A client of the Redis protocol."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from typing import Any

TIMEOUT_SECONDS = 5.0


class ErrorReply(OSError):
    """An error reply from the server."""


class RedisConnection:
    """A connection to a Redis server. The methods raise OSError."""

    def __init__(self, host: str, port: int) -> None:
        self.socket = socket.create_connection((host, port), TIMEOUT_SECONDS)
        self._buffer = bytearray()

    def call(self, *command: object) -> Any:
        """Send one command, and return its reply. Raises ErrorReply."""
        (reply,) = self.pipeline([command])
        if isinstance(reply, ErrorReply):
            raise reply
        return reply

    def pipeline(self, commands: Sequence[Sequence[object]]) -> list[Any]:
        """Return the replies, with an `ErrorReply` for each error."""
        self.socket.sendall(b"".join(map(_encoded, commands)))
        return [self._reply() for _ in commands]

    def receive(self) -> None:
        if not (data := self.socket.recv(1 << 20)):
            raise ConnectionError("it closed the connection")
        self._buffer += data

    def lines(self) -> list[bytes]:
        """Take the complete lines that have been received."""
        return self._take(self._buffer.rfind(b"\n") + 1).splitlines()

    def _take(self, size: int) -> bytes:
        while len(self._buffer) < size:
            self.receive()
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        return data

    def _reply(self) -> Any:
        while (end := self._buffer.find(b"\r\n")) < 0:
            self.receive()
        line = self._take(end + 2)[:-2]
        kind, rest = line[:1], line[1:]
        if kind == b"+":
            return rest
        if kind == b"-":
            return ErrorReply(rest.decode(errors="replace"))
        if kind not in (b":", b"$", b"*"):
            raise ConnectionError("it does not speak the Redis protocol without TLS")
        number = int(rest)
        if kind == b"$":
            return None if number < 0 else self._take(number + 2)[:-2]
        return number if kind == b":" else [self._reply() for _ in range(number)]


def _encoded(command: Sequence[object]) -> bytes:
    words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)
