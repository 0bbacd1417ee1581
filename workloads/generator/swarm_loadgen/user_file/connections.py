"""Finds the connection that each request of a user's Locust file used, so that the plugin can trace it to a task.

Locust's events do not name it. But a user is a greenlet that sends one request at a time, so the connection is the
last one on which that greenlet wrote.
"""

from __future__ import annotations

import contextlib
import time
import weakref
from collections.abc import Callable
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from gevent import local, socket

from swarm_loadgen.record import TIMED_OUT, ClientRecord


class _Connection(NamedTuple):
    peer: str
    local_port: int
    opened: float
    is_established: bool


class UserConnections:
    """Observes the IPv4 connections of a load on `url`. Patching sockets covers every client library."""

    def __init__(self, url: str) -> None:
        self._url = urlsplit(url)
        self._open: weakref.WeakKeyDictionary[Any, _Connection] = weakref.WeakKeyDictionary()
        self._greenlet = local.local()

    def observe(self) -> None:
        """Patch the sockets. Call it before `redirect_connections`, so that it sees the redirected address."""
        for name, wrap in (("connect", self._connecting), ("send", self._sending), ("sendall", self._sending)):
            setattr(socket.socket, name, wrap(getattr(socket.socket, name)))

    def complete(self, record: ClientRecord) -> ClientRecord:
        """Add the connection of the request that the current greenlet has just finished."""
        used: _Connection | None = vars(self._greenlet).pop("used", None)
        if used is not None:
            record.local_port = used.local_port
            record.connected = used.opened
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
        def remember_and_send(sock: Any, *arguments: Any, **keywords: Any) -> Any:
            self._greenlet.used = self._open.get(sock)
            return send(sock, *arguments, **keywords)

        return remember_and_send
