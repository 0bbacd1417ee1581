"""Suspensions: requests that stay in flight until the probe releases them, on a route of any speed.

Correct servers cut some kinds: Go cuts a late head, and Node a stuck response. A server that finishes any kind waits
for its requests. Only a request that waits for a dependency is inside its handler, so no correct server cuts that.
"""

from __future__ import annotations

import contextlib
import fcntl
import math
import os
import select
import socket
import sys
import termios
import threading
import time
from collections.abc import Callable

from pytest_swarm.checks.shutdown.probe.dependencies import Dependencies
from pytest_swarm.checks.shutdown.probe.exchange import ProbeExchange, ProbeRoute, split_first_line
from pytest_swarm.checks.shutdown.probe.processes import copy_socket, processes_of
from pytest_swarm.checks.shutdown.probe.sockets import SocketLookup

_FILLER_BYTES = 256 * 1024
_BUFFER_BYTES = 16 * 1024
"""The buffer size of both sockets. Together they hold far less than the filler, but carry large responses quickly."""
_PIPELINED_REQUESTS = 1000
_EXPIRY_SECONDS = 60.0
"""How much longer than planned a dependency stays suspended if the probe is killed."""
_POLL_SECONDS = 0.002
_DRIP_SECONDS = 0.25
"""The interval between the bytes of a slow request: well below the shortest idle timeout at a stop, Jetty's 1 s."""
_BLOCKED_SECONDS = 0.1
"""The extra latency after which a request counts as waiting for the suspended dependency."""

ConnectionUser = Callable[[socket.socket, float], None]
"""Gets an open connection, and the time at which its last request was sent."""


class NotSuspended(Exception):
    """The server has not read the request, or has already ended it."""


class Suspension:
    """A connection with an unfinished request. Raises NotSuspended or OSError if the server does not read its start."""

    def __init__(self, kind: str, route: ProbeRoute, sockets: SocketLookup, start: bytes, timeout: float) -> None:
        self.kind = kind
        self._route = route
        self._sockets = sockets
        self._timeout = timeout
        self._connection = route.connect(_BUFFER_BYTES, timeout)
        self._filler = 0
        self._rest = b""
        self._drips = 0
        self._last_drip = time.monotonic()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self.exchange = ProbeExchange(self._connection.getsockname(), None, time.monotonic())
        self.was_released = False
        """Whether the request was still in flight when the probe let it end."""
        self.suspended_until = math.inf
        self.dependencies: Dependencies | None = None
        """What the request's handler waits for."""
        self.next_user: ConnectionUser | None = None
        """Gets the connection if the server keeps it open after the response."""
        try:
            if route.scheme == "https":
                # The server sends its session tickets between these two reads, so that they precede any filler.
                self._wait_until_read()
            self._connection.sendall(start)
            self._wait_until_read()
            self._discard_tickets()
        except (NotSuspended, OSError):
            self.close()
            raise

    def withhold(self, rest: bytes, drips: int = 0) -> None:
        """Send the rest only at the release. Its first `drips` bytes go one by one, against idle timeouts."""
        self._rest = rest
        self._drips = drips

    def block_response(self, pid: int) -> None:
        """Fill the server's send buffer, so that it cannot send a response until the client has discarded that."""
        end = self._sockets.server_end(self._route.address, self.exchange.client)
        # A server may fork a process for each connection.
        if end is None or (server := copy_socket(processes_of(pid), end.inode)) is None:
            raise NotSuspended
        with server:
            server.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _FILLER_BYTES)
            # Without MSG_EOR, the kernel would append the response to the filler's last segment.
            self._filler = server.send(bytes(_FILLER_BYTES), socket.MSG_DONTWAIT | socket.MSG_EOR)
            server.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _BUFFER_BYTES)

    def block_handler(self, dependencies: Dependencies, rest: bytes, latency: float) -> None:
        """Complete the request, and suspend the connections on which the task then sends to other services."""
        self.dependencies = dependencies
        dependencies.suspend_all()
        self.send(rest)
        self._wait_until(lambda: not self.is_suspended or bool(dependencies.waiting()))
        select.select([self._connection], [], [], _BLOCKED_SECONDS + latency)
        if not (self.is_suspended and (waiting := dependencies.waiting())):
            raise NotSuspended
        dependencies.suspend_only(waiting)

    def send(self, data: bytes) -> None:
        self._connection.sendall(data)

    @property
    def is_suspended(self) -> bool:
        """Whether the kernel shows that the server has the connection open, and has not begun a response."""
        end = self._sockets.server_end(self._route.address, self.exchange.client)
        if end is None or not end.inode:
            return False
        # Bytes that have arrived count on both ends until they are acknowledged, so each end is judged alone here.
        return max(end.unsent, self._received()) <= self._filler

    @property
    def is_read(self) -> bool:
        return self._sockets.has_read_all(self._route.address, self.exchange.client)

    def sample(self) -> None:
        """Notice if the server has ended the request, and otherwise keep its connection from being idle."""
        if self.suspended_until < math.inf:
            return
        if not self.is_suspended:
            self._end()
        else:
            self.drip()

    def drip(self) -> None:
        if self._drips and time.monotonic() > self._last_drip + _DRIP_SECONDS:
            with contextlib.suppress(OSError):
                self.send(self._rest[:1])
            self._rest = self._rest[1:]
            self._drips -= 1
            self._last_drip = time.monotonic()

    def release(self) -> None:
        """Let the request end, unless the server has ended it."""
        if self.suspended_until < math.inf:
            return
        end = self._sockets.server_end(self._route.address, self.exchange.client)
        self.was_released = self.is_suspended and end is not None and end.unsent + self._received() <= self._filler
        self._end()

    def finish(self, seconds: float) -> None:
        """Wait this long for the outcome, and close the connection."""
        self.release()
        self._reader.join(seconds)
        self.exchange.ended = min(self.exchange.ended, time.monotonic())
        self.close()

    def close(self) -> None:
        self._connection.close()
        self._release_dependencies()

    def _release_dependencies(self) -> None:
        dependencies, self.dependencies = self.dependencies, None
        if dependencies is not None:
            dependencies.release()

    def _end(self) -> None:
        self.suspended_until = time.monotonic()
        self._reader.start()

    def _read(self) -> None:
        with contextlib.suppress(OSError):
            self._release_dependencies()
            self._connection.settimeout(self._route.timeout)
            self._discard_filler()
            if self.was_released and self._rest:
                self.send(self._rest)
        self.exchange.read_response(self._connection, self._route)
        if self.kind == "head" and self.next_user is not None and not self.exchange.closes:
            self.next_user(self._connection, self.exchange.sent)
        self.close()  # nginx waits for that before it exits

    def _discard_filler(self) -> None:
        """Read and discard the filler, directly from the descriptor because the filler is outside TLS."""
        left = self._filler
        while left and select.select([self._connection], [], [], self._route.timeout)[0]:
            if not (data := os.read(self._connection.fileno(), left)):
                return
            left -= len(data)

    def _received(self) -> int:
        return int.from_bytes(fcntl.ioctl(self._connection, termios.FIONREAD, bytes(4)), sys.byteorder)

    def _has_received_all(self) -> bool:
        end = self._sockets.server_end(self._route.address, self.exchange.client)
        return end is None or not end.unsent

    def _wait_until_read(self) -> None:
        """Wait until the server has read everything that was sent."""
        if self._route.scheme == "https":
            # Bytes in transit do not show as unread, and the TLS tickets that follow them would look like a response.
            self._wait_until(lambda: fcntl.ioctl(self._connection, termios.TIOCOUTQ, bytes(4)) == bytes(4))
        self._wait_until(lambda: self.is_read)

    def _wait_until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + self._timeout
        while not condition():
            if time.monotonic() > deadline:
                raise NotSuspended
            time.sleep(_POLL_SECONDS)

    def _discard_tickets(self) -> None:
        if self._route.scheme == "http":
            return
        import ssl

        # Nagle's algorithm may delay the second ticket, which would then look like the start of a response.
        self._wait_until(self._has_received_all)
        self._connection.setblocking(False)
        with contextlib.suppress(ssl.SSLWantReadError):
            self._connection.recv(1)
            raise NotSuspended
        self._connection.settimeout(self._timeout)


class SuspensionMaker:
    """Opens each kind of suspension on one route. The methods raise NotSuspended or OSError."""

    def __init__(self, route: ProbeRoute, sockets: SocketLookup, pid: int, seconds: float) -> None:
        self._route = route
        self._sockets = sockets
        self._pid = pid
        self._seconds = seconds
        self._drips = int(seconds / _DRIP_SECONDS)

    def dependency(self, timeout: float, latency: float) -> Suspension:
        """A slow query: the request's handler waits for another service."""
        first_line, rest = split_first_line(self._route.whole("close"))
        suspension = Suspension("dependency", self._route, self._sockets, first_line, timeout + latency)
        try:
            suspension.block_handler(Dependencies(self._pid, self._seconds + _EXPIRY_SECONDS), rest, latency)
        except (NotSuspended, OSError):
            suspension.close()
            raise
        return suspension

    def response(self, timeout: float) -> Suspension:
        """A slow download: the server handles the request, and cannot send the response."""
        return self._blocked("response", self._route, self._route.whole("close"), timeout)

    def pipeline(self, timeout: float) -> Suspension:
        """A slow download of so many responses that they also fill the server's own buffer, and block a handler."""
        route = self._route.to_unknown_path
        return self._blocked("pipeline", route, route.whole("keep-alive") * _PIPELINED_REQUESTS, timeout)

    def head(self, timeout: float) -> Suspension:
        """A request whose last header is late."""
        body = self._route.body
        start = self._route.head("keep-alive", None if body is None else len(body)) + b"X-Held: 0"
        suspension = Suspension("head", self._route, self._sockets, start, timeout)
        suspension.withhold(b"0" * self._drips + b"\r\n\r\n" + (body or b""), self._drips)
        return suspension

    def body(self, timeout: float) -> Suspension:
        """A slow upload. Most servers respond to a GET without reading its body, and then nothing is suspended."""
        body = self._route.body or b" " * (self._drips + 2)
        drips = min(self._drips, len(body) - 1)
        sent = len(body) - drips - 1
        start = self._route.head("close", len(body)) + b"\r\n" + body[:sent]
        suspension = Suspension("body", self._route, self._sockets, start, timeout)
        suspension.withhold(body[sent:], drips)
        return suspension

    def _blocked(self, kind: str, route: ProbeRoute, requests: bytes, timeout: float) -> Suspension:
        first_line, rest = split_first_line(requests)
        suspension = Suspension(kind, route, self._sockets, first_line, timeout)
        try:
            suspension.block_response(self._pid)
            suspension.send(rest)
        except (NotSuspended, OSError):
            suspension.close()
            raise
        return suspension
