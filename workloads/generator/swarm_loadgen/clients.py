"""Makes the clients of a load: all send the same requests, over connections of different kinds."""

from __future__ import annotations

import contextlib
import dataclasses
import importlib.util
import itertools
import ssl
from typing import Any

from swarm_loadgen.config import is_grpc
from swarm_loadgen.http_client import Settings, SingleShotClient
from swarm_loadgen.request import Request

_BROWSERS = 2
"""So many connections are shared in HTTP/2. If a server ends all at once, it was replaced; one may end by chance."""


class ClientMaker:
    """`options` are those of the command line, `host` is the Host header, empty without one."""

    def __init__(self, options: Any, request: Request, host: str) -> None:
        self._options = options
        self._request = request
        self._host = host
        self._names = itertools.count()
        self._shared: list[Any] = []
        self.begins_only = False
        """Whether the answers have no end, so that requests only begin one."""
        # A proxy accepts a gRPC call in HTTP/1.1, and then fails to pass it on.
        self.speaks_only_http2 = is_grpc(request.headers)
        self.keeps_http2 = False
        """Whether clients that keep their connections speak it, as browsers do where they can."""

    def new(self, *, is_for_files: bool = False, keeps: bool = False, finds_streams: bool = False) -> SingleShotClient:
        """Return a new client for one user. With --first-source-port, it also has its own port.

        `is_for_files`: what a good page has in it is not looked for. `keeps`: it keeps its connections anyway.
        `finds_streams`: an answer may turn out to have no end.
        """
        number = next(self._names)
        name, settings = f"u{number}", self._settings(number)
        if is_for_files:
            settings = dataclasses.replace(settings, contains="", until="", begins_only=False)
        elif finds_streams and self._options.method == "GET" and not settings.until:
            settings = dataclasses.replace(settings, finds_streams=True)
        if self.speaks_only_http2 or (keeps and self.keeps_http2):
            client = self._in_http2(name, settings, is_shared=keeps)
        else:
            client = SingleShotClient(name, dataclasses.replace(settings, keep_alive=settings.keep_alive or keeps))
        client.is_kept = keeps
        return client

    def finds_http2(self, host: str, port: int) -> bool:
        """Whether a server chooses HTTP/2 in TLS, and we can speak it."""
        settings = dataclasses.replace(self._settings(0), protocols=("h2", "http/1.1"))
        if settings.scheme != "https" or not has_http2():
            return False
        with contextlib.suppress(OSError), SingleShotClient("", settings).connect(host, port) as sock:
            assert isinstance(sock, ssl.SSLSocket)
            return sock.selected_alpn_protocol() == "h2"
        return False

    def _in_http2(self, name: str, settings: Settings, *, is_shared: bool) -> SingleShotClient:
        # Few loads need its library, and not everybody has it.
        from swarm_loadgen.http2_client import Http2Client, SharedConnections

        if not is_shared:
            return Http2Client(name, settings, self._host)
        # Those that begin a browser take turns with those that use it.
        self._shared.append(SharedConnections(name) if len(self._shared) < _BROWSERS else self._shared[-_BROWSERS])
        return Http2Client(name, settings, self._host, self._shared[-1])

    def _settings(self, number: int) -> Settings:
        options = self._options
        first_port = getattr(options, "first_source_port", None)
        return Settings(
            **vars(self._request),
            connect_timeout=options.connect_timeout,
            read_timeout=options.read_timeout,
            keep_alive=options.keep_alive,
            keeps_cookies=options.cookies,
            begins_only=self.begins_only,
            source_port=None if first_port is None else first_port + number,
        )


def has_http2() -> bool:
    """Whether the library for it is installed."""
    return importlib.util.find_spec("h2") is not None
