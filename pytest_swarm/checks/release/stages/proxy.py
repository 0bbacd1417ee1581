"""A reverse proxy on the loopback interface that chooses the version for each request, and reports each exchange."""

from __future__ import annotations

import contextlib
import dataclasses
import io
import itertools
import os
import select
import socket
import socketserver
import ssl
import string
import threading
from collections.abc import Callable, Iterable, Iterator
from http import HTTPStatus
from pathlib import Path
from urllib.parse import quote

import h11

from pytest_swarm.checks.release.stages.origins import Origins, is_unmodified
from pytest_swarm.runtime import clock
from pytest_swarm.stack.client import transport
from pytest_swarm.stack.client.messages import Headers, Request, Response, without
from pytest_swarm.stack.client.transport import CHUNK_BYTES, ERRORS, HOP_BY_HOP, Upstream

_MAX_UPLOAD_BYTES = 100 * 1024 * 1024
_MAX_BUFFERED_BYTES = 20 * 1024 * 1024
_IDLE_SECONDS = 120.0
_POLL_SECONDS = 0.05

Choose = Callable[[Request], Upstream]
Observe = Callable[[Request, Response], None]
Screen = Callable[[Request], Request | None]
"""Returns the request to forward, or None to drop it."""
_running: dict[str, _Server] = {}


@contextlib.contextmanager
def serving(
    choose: Choose, public: str, headers: Headers = (), observe: Observe = lambda *_: None, screen: Screen | None = None
) -> Iterator[str]:
    """Run the proxy, and yield its base URL. The application sees the origin `public`."""
    with _Server(("127.0.0.1", 0), _ProxyHandler) as server:
        server.origins = Origins(f"http://127.0.0.1:{server.server_address[1]}", public, headers)
        server.choose = choose
        server.observe = observe
        server.screen = screen
        server.connections = set()
        threading.Thread(target=server.serve_forever, args=(_POLL_SECONDS,), name="replay-proxy", daemon=True).start()
        _running[server.origins.proxy] = server
        try:
            yield server.origins.proxy
        finally:
            del _running[server.origins.proxy]
            server.shutdown()
            # An open keep-alive connection or tunnel would delay the update.
            for connection in list(server.connections):
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)


def also_serving(base_url: str, hosts: Iterable[str]) -> Callable[[socket.socket], None]:
    """Give a running proxy further addresses. Returns a function that serves a connection accepted at one of them."""
    server = _running[base_url]
    server.origins = dataclasses.replace(server.origins, hosts=frozenset(hosts))
    return lambda connection: server.finish_request(connection, connection.getpeername())


class _Server(socketserver.ThreadingTCPServer):
    request_queue_size = 128
    daemon_threads = True
    origins: Origins
    choose: Choose
    observe: Observe
    screen: Screen | None
    connections: set[socket.socket]


class _ProxyHandler(socketserver.StreamRequestHandler):
    timeout = _IDLE_SECONDS
    disable_nagle_algorithm = True
    server: _Server
    rfile: io.BufferedReader

    def handle(self) -> None:
        self.server.connections.add(self.connection)
        self._protocol = h11.Connection(h11.SERVER, transport.MAX_HEAD_BYTES)
        self._is_other_user = bool(self.server.origins.headers) and _is_other_user(self.connection)
        with contextlib.suppress(*ERRORS):  # the client has left, or a stream has broken
            while (request := self._receive()) is not None:
                self._serve(request)
                self._protocol.start_next_cycle()  # raises unless the connection can be reused
        self.server.connections.discard(self.connection)

    def _receive(self) -> Request | None:
        protocol = self._protocol
        if not protocol.trailing_data[0]:
            # curl sends a query as raw UTF-8, which h11 rejects.
            line = self.rfile.readline(transport.MAX_HEAD_BYTES)
            protocol.receive_data(quote(line, safe=string.printable).encode())
        try:
            head = transport.next_event(protocol, self.rfile.read1)
        except h11.RemoteProtocolError as error:
            self._refuse(error.error_status_hint, "the request is not valid HTTP/1.1")
            return None
        if not isinstance(head, h11.Request):
            return None
        if protocol.they_are_waiting_for_100_continue:
            self._send(h11.InformationalResponse(status_code=HTTPStatus.CONTINUE, headers=[]))
        body = transport.read_body(transport.chunks(protocol, self.rfile.read1), _MAX_UPLOAD_BYTES)
        return Request(head.method.decode(), head.target.decode(), headers=transport.headers_of(head), body=body)

    def _serve(self, received: Request) -> None:
        server = self.server
        if not received.target.startswith("/"):
            self._refuse(HTTPStatus.BAD_REQUEST, "use this address as the base URL, not as a forward proxy")
        elif len(received.body) > _MAX_UPLOAD_BYTES:
            self._refuse(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, f"the limit is {_MAX_UPLOAD_BYTES} bytes")
        elif server.origins.headers and (self._is_other_user or server.origins.is_foreign(received)):
            self._refuse(HTTPStatus.FORBIDDEN, "--header is not lent to another user, Host or Origin")
        elif (request := server.screen(received) if server.screen else received) is not None:
            self._forward(received, server.origins.seen_by(received).inbound(request))
        elif received.is_navigation:  # the browser stays on its page; other requests lose their connection
            self._respond(HTTPStatus.NO_CONTENT, (), ())

    def _forward(self, received: Request, request: Request) -> None:
        upstream = self.server.choose(request)
        origins = self.server.origins.seen_by(received)
        started = clock.now()
        with contextlib.ExitStack() as stack:
            try:
                if request.header("upgrade").lower() == "websocket":
                    self._tunnel(stack.enter_context(upstream.connect()), request)
                    return
                response, source = stack.enter_context(transport.exchange(upstream, request))
                is_stream = response.media_type == "text/event-stream"
                body = b"" if is_stream else transport.read_body(source, _MAX_BUFFERED_BYTES)
            except ERRORS as error:
                self.server.observe(request, failure := transport.no_response(error, started))
                self._refuse(HTTPStatus.BAD_GATEWAY, f"the request {failure.error}")
                return
            if not is_stream:
                self.server.observe(request, transport.completed(response, body))
            headers = origins.outbound_headers(without(response.headers, HOP_BY_HOP))
            if is_unmodified(received, response):
                self._respond(HTTPStatus.NOT_MODIFIED, without(headers, ["content-length"]), ())
            elif is_stream or len(body) > _MAX_BUFFERED_BYTES or not body:
                self._respond(response.status, headers, itertools.chain([body], source))
            else:
                body = origins.outbound_body(body, response.media_type)
                sized = (*without(headers, ["content-length"]), ("Content-Length", str(len(body))))
                self._respond(response.status, sized, [body])

    def _refuse(self, status: int, reason: str) -> None:
        headers = (("Content-Type", "text/plain"), ("Connection", "close"))
        self._respond(status, headers, [f"swarm-rollout's proxy: {reason}\n".encode()])

    def _respond(self, status: int, headers: Headers, body: Iterable[bytes]) -> None:
        self._send(h11.Response(status_code=status, headers=transport.encoded(headers)))
        for chunk in filter(None, body):
            self._send(h11.Data(data=chunk))
        self._send(h11.EndOfMessage())

    def _send(self, event: h11.Event) -> None:
        self.connection.sendall(self._protocol.send(event) or b"")

    def _tunnel(self, upstream: socket.socket, request: Request) -> None:
        """Pass a WebSocket through, without recording it."""
        head = h11.Request(method="GET", target=request.target, headers=transport.encoded(request.headers))
        upstream.sendall(h11.Connection(h11.CLIENT).send(head))
        peers = {self.connection: upstream, upstream: self.connection}
        with contextlib.suppress(OSError):
            while ready := select.select(list(peers), [], [], _IDLE_SECONDS)[0]:
                data = ready[0].recv(CHUNK_BYTES)
                while isinstance(ready[0], ssl.SSLSocket) and ready[0].pending():
                    data += ready[0].recv(CHUNK_BYTES)
                if not data:
                    return
                peers[ready[0]].sendall(data)


def _is_other_user(connection: socket.socket) -> bool:
    """Whether the client runs as neither this user nor root. Only Linux shows that."""
    with contextlib.suppress(OSError):
        ports = [f"{port:04X}" for _, port in (connection.getpeername(), connection.getsockname())]
        for table in ("tcp", "tcp6"):  # Java connects through an IPv6 socket
            for row in map(str.split, Path("/proc/net", table).read_text().splitlines()):
                if [address[-4:] for address in row[1:3]] == ports:
                    return int(row[7]) not in (0, os.geteuid())
    return False
