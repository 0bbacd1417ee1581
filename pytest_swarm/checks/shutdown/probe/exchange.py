"""Sends one request to the task, and reads its response by the load's rules."""

from __future__ import annotations

import dataclasses
import http.client
import math
import socket
import time

from pytest_swarm.checks.shutdown.probe.sockets import Address
from swarm_loadgen.strict_response import CheckedResponse

UNKNOWN_PATH = "/swarm-rollout-probe"
"""A path that no application has. Its response is quick, and shows whether the server still routes requests."""
_SAMPLES_UNTIL_READ = 2
"""The samples after which a request counts as read. A correct server may read one and close in a single step."""


class NotTested(Exception):
    """The task was not stopped. The arguments are the reason, and the key of its remedy in `task_stop.py`."""


@dataclasses.dataclass(frozen=True)
class ProbeRoute:
    """A request, and where it goes."""

    address: Address
    scheme: str
    method: str
    path: str
    headers: dict[str, str]
    body: bytes | None
    tls_name: str
    timeout: float

    @property
    def to_unknown_path(self) -> ProbeRoute:
        hosts = {name: value for name, value in self.headers.items() if name.lower() == "host"}
        return dataclasses.replace(self, method="GET", path=UNKNOWN_PATH, headers=hosts, body=None)

    def head(self, connection: str, body_bytes: int | None) -> bytes:
        """Return the request line and the headers, without the empty line that ends them."""
        replaced = ("connection", "content-length", "transfer-encoding")
        headers = {name: value for name, value in self.headers.items() if name.lower() not in replaced}
        headers["Connection"] = connection
        if body_bytes is not None:
            headers["Content-Length"] = str(body_bytes)
        lines = [f"{self.method} {self.path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
        return "".join(f"{line}\r\n" for line in lines).encode("latin-1")

    def whole(self, connection: str) -> bytes:
        """Return the complete request."""
        return self.head(connection, None if self.body is None else len(self.body)) + b"\r\n" + (self.body or b"")

    def connect(self, receive_buffer: int = 0, timeout: float = 0.0) -> socket.socket:
        """Open a connection. Raises OSError."""
        connection = socket.socket()
        try:
            if receive_buffer:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection.settimeout(timeout or self.timeout)
            connection.connect(self.address)
            return connection if self.scheme == "http" else _with_tls(connection, self.tls_name)
        except OSError:
            connection.close()
            raise


def split_first_line(request: bytes) -> tuple[bytes, bytes]:
    end = request.index(b"\n") + 1
    return request[:end], request[end:]


def _with_tls(connection: socket.socket, name: str) -> socket.socket:
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context.wrap_socket(connection, server_hostname=name or None)


@dataclasses.dataclass
class ProbeExchange:
    """One request and its outcome. Times are on the monotonic clock."""

    client: Address
    previous: float | None
    """When the previous request on its connection was sent."""
    sent: float
    ended: float = math.inf
    status: int = 0
    """The response's status; 0 until its head has arrived."""
    is_complete: bool = False
    has_body: bool = False
    is_close_delimited: bool = False
    server_header: str = ""
    closes: bool = True
    """Whether the connection ends with the response."""
    samples: int = 0
    """How many samples in a row found the request read, and its connection open."""
    read_since: float = math.inf

    @property
    def was_read(self) -> bool:
        return self.status > 0 or self.samples >= _SAMPLES_UNTIL_READ

    @property
    def has_failed(self) -> bool:
        return not self.is_complete or self.status >= 500

    @property
    def seconds(self) -> float:
        return self.ended - self.sent

    def lacks_body_of(self, usual: ProbeExchange) -> bool:
        """Whether it has only the usual status. A stopping server may send that, although the handler has failed."""
        return self.status == usual.status and usual.has_body and not self.has_body

    def read_response(self, connection: socket.socket, route: ProbeRoute) -> None:
        """Read until the response ends or fails, or the route's timeout has passed."""
        deadline = time.monotonic() + route.timeout
        try:
            with CheckedResponse(connection, method=route.method) as response:
                response.begin()
                self.status = response.status
                self.is_close_delimited = response.is_close_delimited
                self.server_header = response.headers.get("Server", "")
                while response.next_chunk():
                    self.has_body = True
                    if time.monotonic() > deadline:
                        raise TimeoutError
                self.is_complete = True
                self.closes = response.will_close
        except (OSError, ValueError, http.client.HTTPException):
            self.is_complete = False
        self.ended = time.monotonic()


class Client:
    """Sends requests one at a time. With `keeps_alive`, it reuses a connection until the server closes it."""

    def __init__(self, route: ProbeRoute, *, keeps_alive: bool = False) -> None:
        self.route = route
        self.keeps_alive = keeps_alive
        self.head_seconds = 0.0
        """How much later than its first line the rest of each request is sent."""
        self.in_flight: ProbeExchange | None = None
        self._connection: socket.socket | None = None
        self._last_sent: float | None = None

    @property
    def is_connected(self) -> bool:
        return self._connection is not None

    def connect(self, timeout: float = 0.0) -> socket.socket:
        """Return the connection, and open it if necessary. Raises OSError."""
        if self._connection is None:
            self._connection = self.route.connect(timeout=timeout)
            self._connection.settimeout(self.route.timeout)
        return self._connection

    def take_over(self, connection: socket.socket, last_sent: float) -> None:
        self._connection = connection
        self._last_sent = last_sent

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection = None
        self._last_sent = None

    def send(self, other: ProbeRoute | None = None) -> ProbeExchange:
        """Send the route's request or another, and wait for its outcome. Raises OSError if it cannot connect."""
        route = other or self.route
        connection = self.connect()
        exchange = ProbeExchange(connection.getsockname(), self._last_sent, time.monotonic())
        self._last_sent = exchange.sent
        request = route.whole("keep-alive" if self.keeps_alive else "close")
        try:
            if self.head_seconds:
                first_line, request = split_first_line(request)
                connection.sendall(first_line)
                self.in_flight = exchange
                time.sleep(self.head_seconds)
            connection.sendall(request)
        except OSError:
            exchange.ended = time.monotonic()
        else:
            self.in_flight = exchange
            exchange.read_response(connection, route)
        self.in_flight = None
        if exchange.closes or not self.keeps_alive:
            self.close()
        return exchange
