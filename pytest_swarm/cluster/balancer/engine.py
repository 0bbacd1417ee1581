"""Reads from the node's engine: its log as it grows, and its endpoints from its diagnostic port."""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import select
import signal
import socket
import struct
import time
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.balancer import kernel
from pytest_swarm.cluster.balancer.endpoints import Endpoint, decode_endpoint

_TIMEOUT_SECONDS = 5.0
_RELOAD_INTERVAL_SECONDS = 1.0
_PEER = struct.Struct("=iII")


class EngineLog:
    """Follows a log from its start, also when it is truncated."""

    def __init__(self, path: Path) -> None:
        self._changes = kernel.watch_file(path)
        self._file = path.open("rb", buffering=0)
        self._partial_line = b""

    def wait(self, timeout: float) -> None:
        """Wait at most `timeout` seconds for new lines."""
        if os.fstat(self._file.fileno()).st_size == self._file.tell():
            readable, _, _ = select.select([self._changes], [], [], timeout)
            if readable:
                os.read(self._changes, 65536)

    def read(self) -> str:
        if os.fstat(self._file.fileno()).st_size < self._file.tell():
            self._file.seek(0)
        lines, _, self._partial_line = (self._partial_line + self._file.readall()).rpartition(b"\n")
        return lines.decode(errors="replace")


class Diagnostics:
    """The engine's diagnostic server, which listens on the node's loopback only. Methods raise OSError."""

    def __init__(self, port: int, api_socket: str) -> None:
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=_TIMEOUT_SECONDS)
        self._api_socket = api_socket
        self._next_reload = 0.0

    def connect(self) -> None:
        """Connect unless connected. If the server is off, make the engine start it for the next attempt."""
        if self._connection.sock is not None:
            return
        try:
            self._connection.connect()
        except ConnectionRefusedError:
            self._reload_engine()
            raise

    def endpoint(self, network: str, key: str) -> Endpoint | None:
        """Return the endpoint as this node's engine knows it now, or None if it is gone or has no virtual IP."""
        # /gettable and a verbose inspection of the network read the table without its lock, which can crash the engine.
        record = self._get(f"/getentry?tname=endpoint_table&nid={network}&key={key}&json")["details"].get("value")
        return decode_endpoint(base64.b64decode(record)) if record else None

    def _get(self, path: str) -> Any:
        try:
            self._connection.request("GET", path)
            return json.load(self._connection.getresponse())
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            raise OSError(f"the engine's diagnostic server failed: {error!r}") from None

    def _reload_engine(self) -> None:
        """Send SIGHUP: the engine starts its diagnostic server only when it reloads its configuration."""
        if time.monotonic() < self._next_reload:
            return
        with contextlib.closing(socket.socket(socket.AF_UNIX)) as api:
            api.settimeout(_TIMEOUT_SECONDS)
            api.connect(self._api_socket)
            # Until the engine responds, the signal would kill it.
            api.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
            if not api.recv(4096):
                return
            pid, _, _ = _PEER.unpack(api.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER.size))
        os.kill(pid, signal.SIGHUP)
        self._next_reload = time.monotonic() + _RELOAD_INTERVAL_SECONDS
