"""A fake Docker Engine: an HTTP server on a unix socket that returns the responses that a test configures."""

from __future__ import annotations

import contextlib
import http.server
import json
import re
import socketserver
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

DOCKER = {"Version": "20.10.24", "ApiVersion": "1.41", "Os": "linux", "Arch": "amd64"}
PODMAN = {
    "Platform": {"Name": "linux/amd64/debian-13"},
    "Components": [{"Name": "Podman Engine", "Version": "5.4.2"}, {"Name": "Conmon", "Version": "2.1.12"}],
    "Version": "5.4.2",
    "ApiVersion": "1.41",
    "MinAPIVersion": "1.24",
    "Os": "linux",
    "Arch": "amd64",
}
"""Taken from Podman's documentation and source."""

FULL = "write /var/lib/docker/overlay2/b1946ac9/diff/usr/lib/libpython3.13.so.1: no space left on device"


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: FakeEngine

    def respond(self) -> None:
        sent = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        request = f"{self.command} {re.sub(r'^/v[0-9.]+', '', self.path).partition('?')[0]}"
        self.server.requests.append(request)
        matches = (response for pattern, response in self.server.responses.items() if re.fullmatch(pattern, request))
        response = next(matches, (404, {"message": "page not found"}))
        if callable(response):
            response = response(sent)
        if response is None:
            self.close_connection = True
            return
        status, content = response if isinstance(response, tuple) else (200, response)
        body = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_PUT = do_DELETE = do_HEAD = respond

    def address_string(self) -> str:
        return "unix"

    def log_message(self, *_: object) -> None:
        pass


class FakeEngine(socketserver.ThreadingUnixStreamServer):
    """`responses` maps a pattern for "METHOD /path" to JSON, (status, JSON), or None to close the connection.

    The first match wins. A callable is passed the request body and returns one of these.
    """

    daemon_threads = True

    def __init__(self, path: Path, responses: Mapping[str, Any]) -> None:
        super().__init__(str(path), _Handler)
        self.responses = dict(responses)
        self.requests: list[str] = []

    @property
    def url(self) -> str:
        return f"unix://{self.server_address}"


@contextlib.contextmanager
def engine_at(path: Path, version: Mapping[str, Any] = DOCKER) -> Iterator[FakeEngine]:
    """Serve a fake engine with this version at `path`."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with FakeEngine(path, {"GET /version": version}) as engine:
        thread = threading.Thread(target=engine.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield engine
        finally:
            engine.shutdown()
            thread.join()
