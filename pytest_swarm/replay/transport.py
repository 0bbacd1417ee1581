"""Sends one request on its own connection, so that each request can go to another version."""

from __future__ import annotations

import contextlib
import dataclasses
import http.client
import socket
import ssl
import time
from collections.abc import Iterator

from pytest_swarm.replay.messages import MAX_BODY_BYTES, Request, Response, without

TIMEOUT_SECONDS = 30.0
HOP_BY_HOP = ("connection", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade")
ERRORS = (OSError, http.client.HTTPException, ValueError)
_CHUNK_BYTES = 64 * 1024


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


@contextlib.contextmanager
def exchange(upstream: Upstream, request: Request) -> Iterator[http.client.HTTPResponse]:
    """Send the request, and yield the response with its body unread. Raises one of ERRORS."""
    with contextlib.closing(http.client.HTTPConnection(upstream.host, upstream.port)) as connection:
        connection.sock = upstream.connect()
        connection.putrequest(request.method, request.target, skip_host=True, skip_accept_encoding=True)
        for name, value in without(request.headers, (*HOP_BY_HOP, "content-length", "expect")):
            connection.putheader(name, value)
        if request.body or request.method in ("POST", "PUT", "PATCH"):
            connection.putheader("Content-Length", str(len(request.body)))
        connection.putheader("Connection", "close")
        connection.endheaders(request.body or None)
        with connection.getresponse() as response:
            yield response


def read_body(response: http.client.HTTPResponse, limit: int) -> bytes:
    """Read until the body ends or exceeds `limit`. Raises one of ERRORS if it is truncated or takes too long."""
    deadline, body = time.monotonic() + TIMEOUT_SECONDS, bytearray()
    while len(body) <= limit and (chunk := response.read1(_CHUNK_BYTES)):
        body += chunk
        if time.monotonic() > deadline:
            raise TimeoutError
    if response.length and len(body) <= limit:
        raise http.client.IncompleteRead(b"")
    return bytes(body)


def send(upstream: Upstream, request: Request) -> Response:
    """Return the response, or one with the status 0 and the reason."""
    started = time.time()
    try:
        with exchange(upstream, request) as response:
            headers, body = tuple(response.getheaders()), read_body(response, MAX_BODY_BYTES)[:MAX_BODY_BYTES]
    except ERRORS as error:
        return Response(0, f"gets no response: {reason_of(error)}", started, time.time())
    return Response(response.status, "", started, time.time(), headers=headers, body=body)


def reason_of(error: Exception) -> str:
    """Name a failure without the text of its exception, which may quote the request or the response."""
    if isinstance(error, TimeoutError):
        return f"timeout after {TIMEOUT_SECONDS:g} s"
    if isinstance(error, ssl.SSLError):
        return f"TLS error {error.reason}"
    if isinstance(error, OSError):
        return (error.strerror or "connection closed").lower()
    return "truncated response" if isinstance(error, http.client.IncompleteRead) else "invalid HTTP"
