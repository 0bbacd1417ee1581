"""Creates the clients of a load. All send the same requests, over different kinds of connection."""

from __future__ import annotations

import contextlib
import dataclasses
import importlib.util
import ssl
from typing import Any

from swarm_loadgen.config import ClosedLoad, Config, is_grpc
from swarm_loadgen.http_client import Settings, SingleShotClient
from swarm_loadgen.request import Request
from swarm_loadgen.share import Share
from swarm_loadgen.targets import parse_target

_SHARED_CONNECTIONS = 2
"""The number of shared HTTP/2 connections. One may close by chance; if both do, the server was replaced."""


class ClientFactory:
    def __init__(self, config: Config, request: Request, share: Share) -> None:
        self._config = config
        self._request = request
        self._numbers = share.turns()
        self._shared: list[Any] = []
        self.is_streaming = False
        """Whether responses are endless, so that clients read only their beginning."""
        # A proxy accepts a gRPC call in HTTP/1.1, and then fails to forward it.
        self.http2_only = is_grpc(request.headers)
        self.http2_keep_alive = False
        """Whether keep-alive clients use HTTP/2, as browsers do where they can."""

    def new(
        self, *, for_assets: bool = False, keep_alive: bool = False, detect_streams: bool = False
    ) -> SingleShotClient:
        """Return a new client. With `for_assets`, it skips the page's `contains` and `until` checks."""
        number = next(self._numbers)
        name = f"u{number}"
        settings = self._settings(number)
        if for_assets or self._config.routes:
            settings = dataclasses.replace(settings, contains="", until="", reads_only_start=False)
        elif detect_streams and self._config.route.method == "GET" and not settings.until:
            settings = dataclasses.replace(settings, allows_endless_response=True)
        if self.http2_only or (keep_alive and self.http2_keep_alive):
            client = self._http2_client(name, settings, is_shared=keep_alive)
        else:
            client = SingleShotClient(name, dataclasses.replace(settings, keep_alive=settings.keep_alive or keep_alive))
        client.is_kept = keep_alive
        return client

    def new_reader(self) -> SingleShotClient:
        """Return a client for requests outside the load, without text checks, cookie jar or fixed source port."""
        settings = dataclasses.replace(
            self._settings(0), contains="", until="", keep_alive=False, keeps_cookies=False, source_port=None
        )
        if self.http2_only:
            return self._http2_client("reader", settings, is_shared=False)
        return SingleShotClient("reader", settings)

    def negotiates_http2(self, target: str) -> bool:
        """Whether the server at HOST:PORT selects HTTP/2 in the TLS handshake, and h2 is installed."""
        settings = dataclasses.replace(self._settings(0), protocols=("h2", "http/1.1"))
        if settings.scheme != "https" or not has_http2():
            return False
        with contextlib.suppress(OSError), SingleShotClient("", settings).connect(*parse_target(target)) as sock:
            assert isinstance(sock, ssl.SSLSocket)
            return sock.selected_alpn_protocol() == "h2"
        return False

    def _http2_client(self, name: str, settings: Settings, *, is_shared: bool) -> SingleShotClient:
        # Imported late, because h2 is optional.
        from swarm_loadgen.http2_client import Http2Client, SharedConnections

        if not is_shared:
            return Http2Client(name, settings)
        # The first clients open the shared connections, and later ones use them in turn.
        is_first = len(self._shared) < _SHARED_CONNECTIONS
        self._shared.append(SharedConnections(name) if is_first else self._shared[-_SHARED_CONNECTIONS])
        return Http2Client(name, settings, self._shared[-1])

    def _settings(self, number: int) -> Settings:
        config = self._config
        first_port = config.workload.first_source_port if isinstance(config.workload, ClosedLoad) else None
        return Settings(
            **vars(self._request),
            connect_timeout=config.connect_timeout,
            read_timeout=config.read_timeout,
            keep_alive=config.keep_alive,
            keeps_cookies=config.cookies,
            reads_only_start=self.is_streaming,
            source_port=None if first_port is None else first_port + number,
        )


def has_http2() -> bool:
    return importlib.util.find_spec("h2") is not None
