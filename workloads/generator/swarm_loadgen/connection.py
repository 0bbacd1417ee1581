"""An HTTP/1.1 connection that detects every truncated response, including those that `http.client` overlooks."""

from __future__ import annotations

import http
import http.client
import io
import select
import socket
import ssl
import time
from typing import Any

from swarm_loadgen.bodies import MAX_BODY_BYTES, BodyBuffer
from swarm_loadgen.stalls import CLOCK, call_ignoring_stalls, yield_to_greenlets
from swarm_loadgen.strict_response import CheckedResponse, lift_header_limits

_CHUNKS_PER_YIELD = 8

lift_header_limits()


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


class StrictResponse(CheckedResponse):
    """A response whose reading survives a stall of this process, and lets other greenlets run."""

    def __init__(self, sock: socket.socket, *args: Any, **kwargs: Any) -> None:
        super().__init__(sock, *args, **kwargs)
        self._socket = sock
        self._chunks_read = 0

    def _reader_of(self, sock: socket.socket) -> io.RawIOBase:
        return _SocketReader(sock)

    def read_into(self, body: BodyBuffer) -> None:
        if self.length is not None and self.length <= MAX_BODY_BYTES:
            body.add(self.read())
            return
        while chunk := self.next_chunk():
            body.add(chunk)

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
                return True
            body.add(chunk)
        return False

    def next_chunk(self) -> bytes:
        self._chunks_read += 1
        if not self._chunks_read % _CHUNKS_PER_YIELD:
            yield_to_greenlets()
        return super().next_chunk()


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
