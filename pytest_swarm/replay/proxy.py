"""A reverse proxy on the loopback interface that chooses the version for each request, and reports each exchange."""

from __future__ import annotations

import contextlib
import http.client
import select
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from pytest_swarm.replay.messages import MAX_BODY_BYTES, Headers, Request, Response, without
from pytest_swarm.replay.origins import Origins
from pytest_swarm.replay.transport import ERRORS, HOP_BY_HOP, Upstream, exchange, read_body, reason_of

_MAX_UPLOAD_BYTES = 100 * 1024 * 1024
_MAX_BUFFERED_BYTES = 20 * 1024 * 1024
_CHUNK_BYTES = 64 * 1024
_IDLE_SECONDS = 120.0
_POLL_SECONDS = 0.05

Choose = Callable[[Request], Upstream]
Observe = Callable[[Request, Response], None]


@contextlib.contextmanager
def serving(choose: Choose, public: str, headers: Headers = (), observe: Observe = lambda *_: None) -> Iterator[str]:
    """Run the proxy, and yield its base URL. The application sees the origin `public`."""
    with _Server(choose, public, headers, observe) as server:
        thread = threading.Thread(target=server.serve_forever, args=(_POLL_SECONDS,), name="replay-proxy", daemon=True)
        thread.start()
        try:
            yield server.origins.proxy
        finally:
            server.shutdown()
            server.close_connections()


class _Server(ThreadingHTTPServer):
    request_queue_size = 128
    block_on_close = False

    def __init__(self, choose: Choose, public: str, headers: Headers, observe: Observe) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.origins = Origins(f"http://127.0.0.1:{self.server_port}", public, headers)
        self.choose = choose
        self.observe = observe
        self.connections: set[socket.socket] = set()

    def close_connections(self) -> None:
        """End keep-alive connections and tunnels: an open one would delay the update."""
        for connection in list(self.connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    timeout = _IDLE_SECONDS
    disable_nagle_algorithm = True
    server: _Server

    def handle(self) -> None:
        self.server.connections.add(self.connection)
        with contextlib.suppress(*ERRORS):  # the client has left, or a stream has broken
            super().handle()
        self.server.connections.discard(self.connection)

    def __getattr__(self, name: str) -> Callable[[], None]:
        if name.startswith("do_"):  # every method
            return self._forward
        raise AttributeError(name)

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing: a request line may hold a secret."""

    def _forward(self) -> None:
        if not self.path.startswith("/"):
            self.send_error(HTTPStatus.BAD_REQUEST, "use this address as the base URL, not as a forward proxy")
            return
        if (body := self._read_upload()) is None:
            self.send_error(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, f"the limit is {_MAX_UPLOAD_BYTES} bytes")
            return
        received = Request(self.command, self.path, headers=tuple(self.headers.items()), body=body)
        request = self.server.origins.inbound(received)
        upstream, started = self.server.choose(request), time.time()
        with contextlib.ExitStack() as stack:
            try:
                if request.header("upgrade").lower() == "websocket":
                    self._tunnel(stack.enter_context(upstream.connect()), request)
                    return
                source = stack.enter_context(exchange(upstream, request))
                is_stream = "event-stream" in source.getheader("content-type", "")
                body = b"" if is_stream else read_body(source, _MAX_BUFFERED_BYTES)
            except ERRORS as error:
                reason = f"gets no response: {reason_of(error)}"
                self.server.observe(request, Response(0, reason, started, time.time()))
                self.send_error(HTTPStatus.BAD_GATEWAY, explain=f"The request {reason}")
                return
            headers = tuple(source.getheaders())
            response = Response(source.status, "", started, time.time(), headers=headers, body=body[:MAX_BODY_BYTES])
            if not is_stream:
                self.server.observe(request, response)
            self._respond(response, body, source if is_stream or len(body) > _MAX_BUFFERED_BYTES else None)

    def _read_upload(self) -> bytes | None:
        """Return the request's body; None if it is too large."""
        if "chunked" not in self.headers.get("transfer-encoding", "").lower():
            length = int(self.headers.get("content-length") or 0)
            return self.rfile.read(length) if 0 <= length <= _MAX_UPLOAD_BYTES else None
        body = bytearray()
        while size := int(self.rfile.readline(100).partition(b";")[0], 16):
            if not 0 < size <= _MAX_UPLOAD_BYTES - len(body):
                return None
            body += self.rfile.read(size)
            self.rfile.readline(100)
        http.client.parse_headers(self.rfile)  # the trailers
        return bytes(body)

    def _respond(self, response: Response, body: bytes, rest: http.client.HTTPResponse | None) -> None:
        """Send the response. The `rest` of a stream or a download ends with the connection."""
        origins = self.server.origins
        has_body = self.command != "HEAD" and response.status not in (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED)
        is_whole = has_body and rest is None
        dropped = (*HOP_BY_HOP, *(["content-length"] if is_whole else []))
        self.send_response_only(response.status)
        for name, value in origins.outbound_headers(without(response.headers, dropped)):
            self.send_header(name, value)
        if is_whole:
            body = origins.outbound_body(body, response.media_type)
            self.send_header("Content-Length", str(len(body)))
        elif rest is not None:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)
        while rest is not None and (chunk := rest.read1(_CHUNK_BYTES)):
            self.wfile.write(chunk)

    def _tunnel(self, upstream: socket.socket, request: Request) -> None:
        """Pass a WebSocket through, without recording it."""
        self.close_connection = True
        lines = [f"GET {request.target} HTTP/1.1", *(f"{name}: {value}" for name, value in request.headers), "", ""]
        upstream.sendall("\r\n".join(lines).encode("latin-1"))
        peers = {self.connection: upstream, upstream: self.connection}
        with contextlib.suppress(OSError):
            while ready := select.select(list(peers), [], [], _IDLE_SECONDS)[0]:
                data = ready[0].recv(_CHUNK_BYTES)
                while isinstance(ready[0], ssl.SSLSocket) and ready[0].pending():
                    data += ready[0].recv(_CHUNK_BYTES)
                if not data:
                    return
                peers[ready[0]].sendall(data)
