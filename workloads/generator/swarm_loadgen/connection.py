"""An HTTP/1.1 connection that detects every truncated response, including those that `http.client` overlooks."""

from __future__ import annotations

import http
import http.client
import io
import select
import socket
import ssl
import time
import types
from typing import Any

from swarm_loadgen.bodies import MAX_BODY_BYTES, BodyBuffer
from swarm_loadgen.failures import MAX_HEADER_BYTES, HeadersTooLarge
from swarm_loadgen.stalls import CLOCK, call_ignoring_stalls, yield_to_greenlets

_CHUNK_BYTES = 256 * 1024
_CHUNKS_PER_YIELD = 8

# `http.client` has a fixed limit of 100 headers of 64 KiB each. `_HeaderGuard` enforces a total size instead.
http.client._MAXHEADERS = http.client._MAXLINE = MAX_HEADER_BYTES  # type: ignore[attr-defined]


class _SocketReader(io.RawIOBase):
    """Reads from a socket. Unlike `socket.makefile`, this reader can resume after a timeout caused by a stall."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        # The file keeps the socket open if `http.client` closes the connection before the body is read.
        self._file = sock.makefile("rb", buffering=0)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return call_ignoring_stalls(self._socket, self._socket.recv_into, buffer)

    def close(self) -> None:
        self._file.close()
        super().close()


class _HeaderGuard(io.BufferedReader):
    """Limits the size of the headers and detects EOF inside them, which `http.client` treats as their normal end."""

    ended_early = False
    bytes_left = MAX_HEADER_BYTES

    def readline(self, limit: int | None = -1) -> bytes:
        line = super().readline(limit)
        self.ended_early = self.ended_early or not line
        self.bytes_left -= len(line)
        if self.bytes_left < 0:
            raise HeadersTooLarge
        return line


class StrictResponse(http.client.HTTPResponse):
    """A response that raises IncompleteRead if the peer stops at any point before its end."""

    def __init__(self, sock: socket.socket, *args: Any, **kwargs: Any) -> None:
        self._guard = _HeaderGuard(_SocketReader(sock))
        source: Any = types.SimpleNamespace(makefile=lambda _: self._guard)
        super().__init__(source, *args, **kwargs)
        self._socket = sock
        self._chunks_read = 0

    def begin(self) -> None:
        super().begin()
        self._require_complete()

    def _read_status(self) -> tuple[str, int, str]:
        """Skip all interim responses, such as 103 Early Hints. `http.client` skips only 100."""
        while True:
            version, status, reason = super()._read_status()  # type: ignore[misc]
            if status >= http.HTTPStatus.OK or status == http.HTTPStatus.SWITCHING_PROTOCOLS:
                return version, status, reason
            http.client.parse_headers(self.fp)

    def read_into(self, body: BodyBuffer) -> None:
        if self.length is not None and self.length <= MAX_BODY_BYTES:
            body.add(self.read())
            return
        while chunk := self.next_chunk():
            body.add(chunk)
        self._require_complete()

    def read_for(self, body: BodyBuffer, seconds: float, *, until_expected: bool) -> bool:
        """Read for at most `seconds`, optionally only until the expected text arrives.

        Return whether the body ended. If it did not, the connection cannot be reused.
        """
        deadline = CLOCK.now() + seconds
        while not (until_expected and body.has_expected) and (left := CLOCK.left_until(deadline)):
            self._socket.settimeout(left)
            try:
                chunk = self.next_chunk()
            except TimeoutError:
                break
            if not chunk:
                self._require_complete()
                return True
            body.add(chunk)
        return False

    def next_chunk(self) -> bytes:
        """Return the next chunk of the body; empty at its end."""
        self._chunks_read += 1
        if not self._chunks_read % _CHUNKS_PER_YIELD:
            yield_to_greenlets()
        # Chunk sizes and trailers are read as lines, too.
        self._guard.bytes_left = MAX_HEADER_BYTES
        chunk = self.read1(_CHUNK_BYTES)
        if not chunk:
            if self.length:
                raise http.client.IncompleteRead(b"", self.length)
            self.close()
        return chunk

    def _require_complete(self) -> None:
        if self._guard.ended_early:
            raise http.client.IncompleteRead(b"")


class Connection(http.client.HTTPConnection):
    response_class = StrictResponse
    auto_open = 0  # otherwise http.client silently reconnects after the connection was closed

    def __init__(self, name: str, host: str, port: int, sock: socket.socket, *, outlive: bool) -> None:
        super().__init__(host, port)
        self.sock = sock
        # http.client closes its socket after the response. With `outlive`, a duplicate keeps the connection open.
        self.handle = sock.dup() if outlive else None
        self.name = name
        self.opened = time.monotonic()
        self.requests = 0
        self.target = f"{host}:{port}"
        self.local_port: int = sock.getsockname()[1]

    def send(self, data: Any) -> None:
        """Send bytes without `sendall`, which cannot resume after a timeout caused by a stall."""
        if self.sock is None:
            raise http.client.NotConnected
        rest = memoryview(data)
        while rest:
            rest = rest[call_ignoring_stalls(self.sock, self.sock.send, rest) :]

    def release(self) -> None:
        """Close both sockets. `close` must not, because http.client also calls it between the headers and the body."""
        self.close()
        if self.handle is not None:
            self.handle.close()

    def peer_has_closed(self) -> bool:
        readable, _, _ = select.select([self.sock], [], [], 0)
        if readable and isinstance(self.sock, ssl.SSLSocket):
            return _tls_peer_has_closed(self.sock)
        return bool(readable)


def _tls_peer_has_closed(sock: ssl.SSLSocket) -> bool:
    """Whether an idle, readable TLS connection has ended. Session tickets also make it readable."""
    timeout = sock.gettimeout()
    sock.settimeout(0.0)
    try:
        sock.recv(1)
    except ssl.SSLWantReadError:
        return False
    except OSError:
        return True
    finally:
        sock.settimeout(timeout)
    return True
