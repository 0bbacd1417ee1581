"""Finds the connection that each request of a user's Locust file used, so that the plugin can trace it to a task.

Locust's events do not name it. But a user is a greenlet that sends one request at a time, so the connection is the
last one on which that greenlet wrote.
"""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import re
import termios
import time
import weakref
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

from gevent import local, socket

from swarm_loadgen.record import CLOSED_EARLY, RESET, TIMED_OUT, ClientRecord

_REQUEST_LINE = re.compile(rb"[A-Z]+ \S+ HTTP/1\.[01]\r\n")


@dataclasses.dataclass
class _Connection:
    peer: str
    local_port: int
    opened: float
    is_established: bool
    requests: int = 0
    """Those in plain HTTP/1, including the ones that follow a redirect."""
    is_unacknowledged: bool = False
    """Whether the peer had not acknowledged all data when the client closed the socket."""


class UserConnections:
    """Observes the IPv4 connections of a load on `url`. Patching sockets covers every client library."""

    def __init__(self, url: str) -> None:
        self._url = urlsplit(url)
        self._open: weakref.WeakKeyDictionary[Any, _Connection] = weakref.WeakKeyDictionary()
        self._greenlet = local.local()

    def observe(self) -> None:
        """Patch the sockets. Call it before `redirect_connections`, so that it sees the redirected address."""
        wrappers: dict[str, Callable[..., Any]] = {
            "connect": self._connecting,
            "send": self._sending,
            "sendall": self._sending,
            "close": self._closing,
        }
        for name, wrap in wrappers.items():
            setattr(socket.socket, name, wrap(getattr(socket.socket, name)))

    def complete(self, record: ClientRecord) -> ClientRecord:
        """Add the connection of the request that the current greenlet has just finished."""
        used: _Connection | None = vars(self._greenlet).pop("used", None)
        if used is not None:
            record.local_port = used.local_port
            record.connected = used.opened
            record.nth_on_connection = used.requests
            if used.is_unacknowledged and record.request_class in (CLOSED_EARLY, RESET):
                record.is_unacknowledged = True
            if not used.is_established and record.request_class == TIMED_OUT:
                record.stage = "connect"
            # The connection may have been redirected to another node. A host name is kept.
            if (self._url.hostname or "").replace(".", "").isdecimal():
                record.target = f"{self._url.scheme}://{used.peer}"
        return record

    def _connecting(self, connect: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
        def connect_and_remember(sock: Any, address: Any) -> Any:
            opened = time.time()
            is_established = False
            try:
                connect(sock, address)
                is_established = True
            finally:
                if sock.family == socket.AF_INET:
                    with contextlib.suppress(OSError):
                        used = _Connection(f"{address[0]}:{address[1]}", sock.getsockname()[1], opened, is_established)
                        self._greenlet.used = self._open[sock] = used

        return connect_and_remember

    def _sending(self, send: Callable[..., Any]) -> Callable[..., Any]:
        def remember_and_send(sock: Any, data: Any, *arguments: Any, **keywords: Any) -> Any:
            used = self._greenlet.used = self._open.get(sock)
            # gevent's `sendall` passes views of its bytes on to `send`, which must not count again.
            if used is not None and isinstance(data, bytes) and _REQUEST_LINE.match(data):
                used.requests += 1
            return send(sock, data, *arguments, **keywords)

        return remember_and_send

    def _closing(self, close: Callable[[Any], None]) -> Callable[[Any], None]:
        def remember_and_close(sock: Any) -> None:
            # A server that has read a request acknowledges it at the latest as it closes; see SIOCOUTQ in tcp(7).
            with contextlib.suppress(OSError, ValueError):  # it is already closed
                if used := self._open.get(sock):
                    used.is_unacknowledged = any(fcntl.ioctl(sock.fileno(), termios.TIOCOUTQ, bytes(4)))
            close(sock)

        return remember_and_close
