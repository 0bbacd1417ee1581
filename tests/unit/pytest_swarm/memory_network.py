"""Connects HTTP clients to the function servers and to the product's proxy without sockets.

The same bytes pass the same handlers. A server responds on its client's thread, when that client begins to read.
"""

from __future__ import annotations

import errno
import functools
import io
import socket
from collections.abc import Callable
from typing import Self

import pytest
import urllib3

from pytest_swarm.checks.release.stages import proxy
from tests.unit.pytest_swarm import function_server

_FIRST_PORT = 20000


def install(monkeypatch: pytest.MonkeyPatch) -> None:
    """Until the test ends, the clients reach only the servers that start from now on."""
    servers: dict[int, _Server] = {}

    def listen(address: tuple[str, int], handler: Callable) -> _Server:
        port = _FIRST_PORT + len(servers)
        servers[port] = _Server((address[0], port), handler)
        return servers[port]

    def connect(address: tuple[str, int], *_: object, **__: object) -> _ClientEnd:
        server = servers.get(address[1])
        if server is None or server.is_closed:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        return _ClientEnd(server)

    monkeypatch.setattr(proxy, "_Server", listen)
    monkeypatch.setattr(function_server, "_Server", listen)
    monkeypatch.setattr(socket, "create_connection", connect)
    monkeypatch.setattr(urllib3.util.connection, "create_connection", connect)
    # A connection serves one request, so a pool must not reuse it.
    monkeypatch.setattr(urllib3.connection.HTTPConnection, "is_connected", False)


def _ignore(*_: object) -> None:
    pass


class _Server:
    serve_forever = run = _ignore

    def __init__(self, address: tuple[str, int], handler: Callable) -> None:
        self.server_address = address
        self.server_port = address[1]
        self.is_closed = False
        self._handler = handler

    def __enter__(self) -> Self:
        return self

    def close(self, *_: object) -> None:
        self.is_closed = True

    __exit__ = shutdown = close

    def respond(self, request: bytes) -> bytes:
        end = _End(request)
        self._handler(end, ("127.0.0.1", 0), self)
        return end.sent


class _End:
    """The part of a socket that the clients and the handlers use."""

    settimeout = setsockopt = close = __exit__ = _ignore

    def __init__(self, received: bytes = b"") -> None:
        self.sent = b""
        self._received = received

    def __enter__(self) -> Self:
        return self

    def sendall(self, data: bytes) -> None:
        self.sent += data

    def makefile(self, *_: object) -> io.BufferedIOBase:
        return io.BytesIO(self._received)


class _ClientEnd(_End):
    def __init__(self, server: _Server) -> None:
        super().__init__()
        self._server = server

    def makefile(self, *_: object) -> io.BufferedReader:
        return io.BufferedReader(_LazyResponse(lambda: self._server.respond(self.sent)))


class _LazyResponse(io.RawIOBase):
    """A client may open its file before it has sent the request."""

    def __init__(self, respond: Callable[[], bytes]) -> None:
        self._response = functools.cache(lambda: io.BytesIO(respond()))

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:
        return self._response().readinto(buffer)
