"""An HTTP/1.1 connection that detects every truncated response, including those that `http.client` overlooks."""

from __future__ import annotations

import io
import socket
import ssl
import time
from collections.abc import Iterator, Mapping
from typing import Any

from swarm_loadgen.bodies import MAX_BODY_BYTES, BodyBuffer
from swarm_loadgen.request_head import encode_head, host_header
from swarm_loadgen.stalls import CLOCK, call_ignoring_stalls, yield_to_greenlets
from swarm_loadgen.strict_response import CheckedResponse, lift_header_limits

_CHUNKS_PER_YIELD = 8

lift_header_limits()


class _SocketReader(io.RawIOBase):
    """Reads from a socket. Unlike `socket.makefile`, this reader can resume after a timeout caused by a stall."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return call_ignoring_stalls(self._socket, self._socket.recv_into, buffer)


class StrictResponse(CheckedResponse):
    """A response whose reading survives a stall of this process, and lets other greenlets run."""

    def __init__(self, sock: socket.socket, method: str) -> None:
        super().__init__(sock, method)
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


class Connection:
    """Carries one request at a time, and never reconnects. It owns the socket until `release`."""

    def __init__(self, name: str, host: str, port: int, sock: socket.socket) -> None:
        self.sock = sock
        self.name = name
        self.opened = time.monotonic()
        self.requests = 0
        self.target = f"{host}:{port}"
        self.local_port: int = sock.getsockname()[1]
        self.is_reusable = True
        self._host = host_header(host, port)
        self._method = ""

    def request(self, method: str, path: str, body: bytes | Iterator[bytes] | None, headers: Mapping[str, str]) -> None:
        """Send a request. If the body is an iterator, the headers must give its length."""
        self._method = method
        self._send(encode_head(method, path, self._host, headers, len(body) if isinstance(body, bytes) else None))
        for chunk in [body] if isinstance(body, bytes) else body or ():
            self._send(chunk)

    def getresponse(self) -> StrictResponse:
        """Wait for the response headers."""
        response = StrictResponse(self.sock, self._method)
        response.begin()
        self.is_reusable = not response.will_close
        return response

    def release(self) -> None:
        self.sock.close()

    def peer_has_closed(self) -> bool:
        """Whether the idle connection has ended, or has received data that belongs to no request."""
        timeout = self.sock.gettimeout()
        self.sock.settimeout(0.0)
        try:
            self.sock.recv(1)
        except OSError as error:
            return not isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
        finally:
            self.sock.settimeout(timeout)
        return True

    def _send(self, data: bytes) -> None:
        """Send bytes without `sendall`, which cannot resume after a timeout caused by a stall."""
        rest = memoryview(data)
        while rest:
            rest = rest[call_ignoring_stalls(self.sock, self.sock.send, rest) :]
