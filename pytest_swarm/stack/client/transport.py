"""Sends one request on its own connection, so that each request can go to another version."""

from __future__ import annotations

import contextlib
import dataclasses
import io
import re
import socket
import ssl
import time
from collections.abc import Callable, Iterator

import h11

from pytest_swarm.runtime import clock
from pytest_swarm.stack.client.messages import MAX_BODY_BYTES, Headers, Request, Response, without

TIMEOUT_SECONDS = 30.0
HOP_BY_HOP = ("connection", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade")
ERRORS = (OSError, h11.ProtocolError, ValueError)
CHUNK_BYTES = 64 * 1024
MAX_HEAD_BYTES = 512 * 1024
_HEADER = re.compile(rb"(?!(?i:transfer-encoding\s*:\s*identity))([\w!#$%&'*+.^`|~-]+)[ \t]*(:.*)", re.DOTALL)


@dataclasses.dataclass(frozen=True)
class Upstream:
    """The address at which one version accepts requests. Without `tls`, the connection is plain text."""

    host: str
    port: int
    tls: ssl.SSLContext | None = None
    tls_name: str | None = None

    def connect(self) -> socket.socket:
        connection = socket.create_connection((self.host, self.port), timeout=TIMEOUT_SECONDS)
        if self.tls is None:
            return connection
        with connection:  # wrap_socket takes over its descriptor
            return self.tls.wrap_socket(connection, server_hostname=self.tls_name or self.host)


def encoded(headers: Headers) -> list[tuple[bytes, bytes]]:
    return [(name.encode("latin-1"), value.encode("latin-1").strip()) for name, value in headers]


def headers_of(head: h11.Request | h11.Response) -> Headers:
    return tuple((name.decode("latin-1"), value.decode("latin-1")) for name, value in head.headers.raw_items())


def next_event(protocol: h11.Connection, receive: Callable[[int], bytes]) -> object:
    while (event := protocol.next_event()) is h11.NEED_DATA:
        protocol.receive_data(receive(CHUNK_BYTES))
    return event


def chunks(protocol: h11.Connection, receive: Callable[[int], bytes]) -> Iterator[bytes]:
    """Yield the body of the current message."""
    while isinstance(event := next_event(protocol, receive), h11.Data):
        yield event.data


@contextlib.contextmanager
def exchange(upstream: Upstream, request: Request) -> Iterator[tuple[Response, Iterator[bytes]]]:
    """Send the request, and yield the final response and its unread body. Raises one of ERRORS."""
    headers = (*without(request.headers, (*HOP_BY_HOP, "content-length", "expect")), ("Connection", "close"))
    if not request.header("host"):
        headers += (("Host", upstream.host),)
    if request.body or request.method in ("POST", "PUT", "PATCH"):
        headers += (("Content-Length", str(len(request.body))),)
    protocol = h11.Connection(h11.CLIENT, MAX_HEAD_BYTES)
    started = clock.now()
    head = h11.Request(method=request.method, target=request.target, headers=encoded(headers))
    with upstream.connect() as connection, connection.makefile("rb") as file:
        connection.sendall(protocol.send(head) + request.body)
        # Informational responses, such as 103 Early Hints, precede the final one.
        while not isinstance(event := next_event(protocol, lambda _: _read_head(file)), h11.Response):
            if clock.now() > started + TIMEOUT_SECONDS:
                raise TimeoutError
        yield Response(event.status_code, "", started, headers=headers_of(event)), chunks(protocol, file.read1)


def _read_head(file: io.BufferedReader) -> bytes:
    """Read the head of a response, without the malformed and repeated lines that browsers ignore and h11 rejects."""
    lines = [file.readline(MAX_HEAD_BYTES)]
    left = MAX_HEAD_BYTES
    while (line := file.readline(left)).strip(b"\r\n"):
        left -= len(line)
        if line[:1].isspace():
            lines.append(line)
        elif found := _HEADER.match(line):
            lines.append(found[1] + found[2])
    return b"".join(dict.fromkeys(lines)) + line


def read_body(source: Iterator[bytes], limit: int) -> bytes:
    """Read until the body ends or exceeds `limit`. Raises one of ERRORS if it is truncated or takes too long."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    body = bytearray()
    while len(body) <= limit and (chunk := next(source, None)) is not None:
        body += chunk
        if time.monotonic() > deadline:
            raise TimeoutError
    return bytes(body)


def completed(response: Response, body: bytes) -> Response:
    return dataclasses.replace(response, body=body[:MAX_BODY_BYTES], finished=clock.now())


def send(upstream: Upstream, request: Request) -> Response:
    """Return the response, or one with the status 0 and the reason."""
    started = clock.now()
    try:
        with exchange(upstream, request) as (response, source):
            return completed(response, read_body(source, MAX_BODY_BYTES))
    except ERRORS as error:
        return no_response(error, started)


def no_response(error: Exception, started: float) -> Response:
    """Name a failure without the text of its exception, which may quote the request or the response."""
    if isinstance(error, TimeoutError):
        reason = f"timeout after {TIMEOUT_SECONDS:g} s"
    elif isinstance(error, ssl.SSLError):
        reason = f"TLS error {error.reason}"
    elif isinstance(error, OSError):
        reason = (error.strerror or "connection closed").lower()
    else:  # h11 has one exception for both
        reason = "connection closed" if "closed" in str(error).lower() else "invalid HTTP"
    return Response(0, f"gets no response: {reason}", started, clock.now())
