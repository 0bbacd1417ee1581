"""Sends requests and gRPC calls over HTTP/2, on shared connections or on new ones."""

from __future__ import annotations

import dataclasses
import re
import time
from collections.abc import Mapping
from typing import Any

from gevent.lock import RLock

from swarm_loadgen.assessment import Response
from swarm_loadgen.bodies import BodyBuffer
from swarm_loadgen.config import is_grpc
from swarm_loadgen.failures import NotProcessed
from swarm_loadgen.http2 import ALPN_PROTOCOL, Exchange, Http2Connection
from swarm_loadgen.http_client import Moment, Settings, SingleShotClient, connection_names
from swarm_loadgen.record import ANSWERED, GRPC_STATUS, HTTP_ERROR, ClientRecord

_GRPC_CODE = re.compile(r"[0-9]{1,2}|none")
_RETRY_DELAYS = (0.0, 0.01, 0.05)  # seconds; the request is lost if the server processes none of the retries


class SharedConnections:
    """The current connection to each target, shared by several clients. Connections are named after `owner`."""

    def __init__(self, owner: str) -> None:
        self.names = connection_names(owner)
        self.lock = RLock()
        self.open: dict[tuple[str, int], Http2Connection] = {}


class Http2Client(SingleShotClient):
    """Sends one request at a time, each as a stream on a `shared` connection or on a new one."""

    def __init__(self, name: str, settings: Settings, shared: SharedConnections | None = None) -> None:
        # Endless responses are detected only in HTTP/1.1.
        settings = dataclasses.replace(
            settings, protocols=(ALPN_PROTOCOL,), allows_endless_response=False, reads_only_start=False
        )
        super().__init__(name, settings)
        self._authority = settings.host_header
        self._shared = shared

    def send(self, *args: Any, headers: Mapping[str, str] | None = None, **kwargs: Any) -> ClientRecord:
        """Send a request, and retry it only if the server guarantees that it did not process it."""
        if is_grpc(headers or {}):
            # The body is the message, which gRPC prefixes with a compression flag and its length.
            message = kwargs.get("body") or b""
            kwargs["body"] = b"\0" + len(message).to_bytes(4, "big") + message
            headers = {**(headers or {}), "TE": "trailers"}
        first = record = super().send(*args, headers=headers, **kwargs)
        kwargs["due"] = Moment(first.scheduled, first.started_monotonic)
        for delay in _RETRY_DELAYS:
            if record.error != NotProcessed.__name__:
                break
            time.sleep(delay)
            record = super().send(*args, headers=headers, **kwargs)
            record.sent_again = True
            record.lateness = first.lateness
        if record.request_class == ANSWERED and self.response is not None:
            _check_grpc_status(record, self.response)
        return record

    def _new_connection(self, host: str, port: int, record: ClientRecord) -> Any:
        timeout = self._settings.read_timeout
        if self._shared is not None:
            # Concurrent requests wait for the same connection.
            with self._shared.lock:
                connection = self._shared.open.get((host, port))
                if connection is None or not connection.is_open:
                    connection = self._shared.open[host, port] = self._open_connection(host, port, record)
            if connection.accepts_streams:
                return Exchange(connection, timeout, self._new_body, closes_connection=False)
        return Exchange(self._open_connection(host, port, record), timeout, self._new_body, closes_connection=True)

    def _read(self, response: Any) -> tuple[BodyBuffer, bool]:
        return response.read(), True

    def _open_connection(self, host: str, port: int, record: ClientRecord) -> Http2Connection:
        sock = self._connect(host, port, record)
        name = next(self._shared.names if self._shared else self._connection_names)
        return Http2Connection(name, sock, record.target, self._settings.scheme, self._authority or record.target)

    def _finish(self, connection: Any, key: tuple[str, int]) -> None:
        # This releases only the exchange; a shared connection stays open.
        self._drop(key)


def _check_grpc_status(record: ClientRecord, response: Response) -> None:
    # Check the request too: a proxy may respond to a gRPC call with an ordinary page.
    is_grpc_call = is_grpc(response.request_headers) or is_grpc(dict(response.headers.items()))
    if is_grpc_call and (code := response.headers.get("grpc-status", "none")) != "0":
        # Any other text, and the header grpc-message, may contain a secret.
        code = code if _GRPC_CODE.fullmatch(code) else "invalid"
        record.request_class = HTTP_ERROR
        record.error = f"{GRPC_STATUS}{code}"
        record.detail = f"gRPC status {code}"
