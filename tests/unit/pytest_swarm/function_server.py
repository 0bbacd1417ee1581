"""An HTTP server on the loopback whose responses come from a function of the whole request."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Callable, Iterator, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

from tests.unit.pytest_swarm.scripted_server import on_a_thread


class Received(NamedTuple):
    method: str
    path: str
    headers: Mapping[str, str]
    body: str


Reply = tuple[int, Mapping[str, str], str]
"""The status, the headers and the body. Status 0 closes the connection without a response."""


class _Server(ThreadingHTTPServer):
    """Blocks in `accept`. `serve_forever` would poll, and a test may run dozens of these servers."""

    request_queue_size = 256

    def run(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                self.process_request(*self.get_request())

    def close(self) -> None:
        self.socket.shutdown(socket.SHUT_RDWR)
        self.server_close()


@contextlib.contextmanager
def function_server(respond: Callable[[Received], Reply]) -> Iterator[int]:
    """Yield the port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            sent = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            status, headers, body = respond(Received(self.command, self.path, dict(self.headers), sent))
            if status:
                self.send_response(status)
                for name, value in {**headers, "Content-Length": str(len(body.encode()))}.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body.encode())

        def do_DELETE(self) -> None:
            self.do_GET()

        def do_POST(self) -> None:
            self.do_GET()

        def log_message(self, *_: object) -> None:
            pass

    with on_a_thread(_Server(("127.0.0.1", 0), Handler)) as server:
        yield server.server_port
