"""Sends requests and gRPC calls over HTTP/2, on shared connections or on new ones."""

from __future__ import annotations

import dataclasses
import itertools
import re
import time
from collections.abc import Mapping
from typing import Any

from gevent.lock import RLock

from swarm_loadgen.assessment import Response
from swarm_loadgen.bodies import Body
from swarm_loadgen.config import is_grpc
from swarm_loadgen.failures import NotProcessed
from swarm_loadgen.http2 import PROTOCOL, Exchange, Http2Connection
from swarm_loadgen.http_client import Moment, Settings, SingleShotClient
from swarm_loadgen.record import ANSWERED, GRPC_STATUS, HTTP_ERROR, ClientRecord
from swarm_loadgen.request import Request

_GRPC_CODE = re.compile(r"[0-9]{1,2}|none")
_RESEND_PAUSES = (0.0, 0.01, 0.05)
"""Seconds before each further attempt. A server that processes none of them has lost the request."""


class SharedConnections:
    """The connection to each target that some clients share, one after another. They are named after their owner."""

    def __init__(self, owner: str) -> None:
        self._owner = owner
        self._serial = itertools.count(1)
        self.lock = RLock()
        self.open: dict[tuple[str, int], Http2Connection] = {}

    def next_name(self) -> str:
        """Return the name of the next one."""
        return f"{self._owner}-{next(self._serial)}"


class Http2Client(SingleShotClient):
    """One request at a time, each as a stream of its own: on a connection that is `shared`, or on a new one."""

    def __init__(self, name: str, settings: Settings, authority: str, shared: SharedConnections | None = None) -> None:
        # What has no end is looked for in HTTP/1.1 alone.
        super().__init__(
            name, dataclasses.replace(settings, protocols=(PROTOCOL,), finds_streams=False, begins_only=False)
        )
        self._authority = authority
        self._shared = shared

    def send(self, *where: Any, headers: Mapping[str, str] | None = None, **what: Any) -> ClientRecord:
        """Send a request, and send it again if the server guarantees that it has not processed it.

        In a gRPC call, the body is the message.
        """
        if is_grpc(headers or {}):
            message = what.get("body") or b""
            what["body"] = b"\0" + len(message).to_bytes(4, "big") + message
            headers = {**(headers or {}), "TE": "trailers"}
        first = record = super().send(*where, headers=headers, **what)
        what["due"] = Moment(first.scheduled, first.started_monotonic)
        for pause in _RESEND_PAUSES:
            if record.error != NotProcessed.__name__:
                break
            time.sleep(pause)
            record = super().send(*where, headers=headers, **what)
            record.sent_again, record.lateness = True, first.lateness
        return record

    def _new_connection(self, host: str, port: int, record: ClientRecord) -> Any:
        timeout = self._settings.read_timeout
        if self._shared is not None:
            # Requests that come meanwhile wait for the same connection.
            with self._shared.lock:
                connection = self._shared.open.get((host, port))
                if connection is None or not connection.is_open:
                    connection = self._shared.open[host, port] = self._open_one(host, port, record)
            if connection.takes_more:
                return Exchange(connection, timeout, self._new_body, is_last=False)
        return Exchange(self._open_one(host, port, record), timeout, self._new_body, is_last=True)

    def _read(self, response: Any) -> tuple[Body, bool]:
        return response.read(), True

    def _open_one(self, host: str, port: int, record: ClientRecord) -> Http2Connection:
        sock = self._connect(host, port, record)
        record.connected = time.time()
        name = self._shared.next_name() if self._shared else self._next_name()
        return Http2Connection(name, sock, record.target, self._settings.scheme, self._authority or record.target)

    def _settle(self, connection: Any, key: tuple[str, int]) -> None:
        # The exchange is over, its connection may go on.
        self._drop(key)

    def _assess(self, record: ClientRecord, response: Response, request: Request) -> None:
        super()._assess(record, response, request)
        # A proxy may respond to a call with a page of its own.
        is_call = is_grpc(response.request_headers) or is_grpc(dict(response.headers.items()))
        if record.request_class == ANSWERED and is_call:
            code = response.headers.get("grpc-status", "none")
            if code != "0":
                # Any other text, and the header grpc-message, may contain a secret.
                code = code if _GRPC_CODE.fullmatch(code) else "invalid"
                record.request_class, record.error = HTTP_ERROR, f"{GRPC_STATUS}{code}"
                record.detail = f"gRPC's status {code}"
