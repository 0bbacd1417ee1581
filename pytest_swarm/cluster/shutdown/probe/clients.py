"""Clients that keep requests in flight at one server, and record which of them the server had read."""

from __future__ import annotations

import dataclasses
import http.client
import math
import socket
import threading
import time

from pytest_swarm.cluster.shutdown.probe.kernel import Address, SocketLookup

_SAMPLES_UNTIL_READ = 2
"""A correct server may read a request and close its idle connection in one step. It never holds such a request."""
_TRAPPED_SECONDS = 0.5
_RETRY_SECONDS = 0.02
_CHUNK_BYTES = 64 * 1024
_MAX_FAILURES = 2000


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


@dataclasses.dataclass
class ProbeExchange:
    """One request and its outcome. Times are those of the monotonic clock."""

    client: Address
    previous: float | None
    """When the previous request on its connection was sent."""
    sent: float
    ended: float = math.inf
    status: int = 0
    """0 until the head of a response has arrived."""
    is_complete: bool = False
    samples: int = 0
    """How many samples in a row found the request read, and its connection open."""
    read_since: float = math.inf

    @property
    def was_read(self) -> bool:
        return self.status > 0 or self.samples >= _SAMPLES_UNTIL_READ

    @property
    def has_failed(self) -> bool:
        return not self.is_complete or self.status >= 500


class Client:
    """Sends requests one at a time. With `keeps_alive`, it reuses a connection until the server closes it."""

    def __init__(self, route: ProbeRoute, *, keeps_alive: bool) -> None:
        self._route = route
        self._headers = {**route.headers, "Connection": "keep-alive" if keeps_alive else "close"}
        self._keeps_alive = keeps_alive
        self._connection = http.client.HTTPConnection(*route.address)
        self._last_sent: float | None = None
        self.rejected_since = math.inf
        """Since when every request on the current connection has got an error response."""
        self.in_flight: ProbeExchange | None = None

    @property
    def is_connected(self) -> bool:
        return self._connection.sock is not None

    def close(self) -> None:
        self._connection.close()

    def send(self) -> ProbeExchange:
        """Send one request, and wait for its outcome. Raises OSError if no connection can be opened."""
        route = self._route
        connection = self._connection
        if not self.is_connected:
            connection.sock = _connect(route)
            self._last_sent = None
            self.rejected_since = math.inf
        exchange = ProbeExchange(connection.sock.getsockname(), self._last_sent, time.monotonic())
        self._last_sent = exchange.sent
        try:
            connection.request(route.method, route.path, route.body, self._headers)
            self.in_flight = exchange
            with connection.getresponse() as response:
                _read(response, exchange, exchange.sent + route.timeout)
        except (OSError, ValueError, http.client.HTTPException):
            exchange.is_complete = False
        self.in_flight = None
        exchange.ended = time.monotonic()
        self.rejected_since = min(self.rejected_since, exchange.ended) if exchange.status >= 500 else math.inf
        if not (exchange.is_complete and self._keeps_alive):
            connection.close()
        return exchange


def _connect(route: ProbeRoute) -> socket.socket:
    connection = socket.create_connection(route.address, route.timeout)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if route.scheme == "http":
        return connection
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context.wrap_socket(connection, server_hostname=route.tls_name or None)


def _read(response: http.client.HTTPResponse, exchange: ProbeExchange, deadline: float) -> None:
    exchange.status = response.status
    while response.read1(_CHUNK_BYTES):
        if time.monotonic() > deadline:
            return
    # `length` counts the bytes that a response has announced and not delivered.
    exchange.is_complete = not response.length


class BusyClients:
    """Clients that send requests without a pause, half of them on keep-alive connections."""

    def __init__(self, route: ProbeRoute, size: int, spacing: float) -> None:
        self._route = route
        self._sockets = SocketLookup()
        self._listeners = self._sockets.count_listeners(route.address[1])
        self._clients = [Client(route, keeps_alive=number % 2 == 0) for number in range(size)]
        self._has_ended = threading.Event()
        self._lock = threading.Lock()
        self.may_connect = True
        self.signalled = math.inf
        """When the server got its signal."""
        self.failures: list[ProbeExchange] = []
        """Without the error responses to requests that were sent after the signal."""
        self.statuses: set[int] = set()
        self.completed = 0
        """The requests that were sent before the signal, and got their response after it."""
        self.rejected = 0
        """The requests that were sent after the signal, and got an error response."""
        self.trapped: dict[Client, int] = {}
        """The clients whose connection stayed open although it only returned errors, with the status."""
        self.last_listening = -math.inf
        self.last_read_on_new = -math.inf
        self.last_read_on_reused = -math.inf
        """When the last request that the server read was sent, by whether its connection was reused."""
        # The clients start one after another, so that their requests are in different stages at the signal.
        self._threads = [
            threading.Thread(target=self._run, args=(client, number * spacing), daemon=True)
            for number, client in enumerate(self._clients)
        ]
        for thread in self._threads:
            thread.start()

    def sample(self) -> int:
        """Ask the kernel which in-flight requests the server has read, and return their number."""
        if self._sockets.count_listeners(self._route.address[1]) >= self._listeners:
            self.last_listening = time.monotonic()
        read = 0
        for client in self._clients:
            exchange = client.in_flight
            if exchange is None:
                continue
            if self._sockets.has_read_all(self._route.address, exchange.client):
                exchange.samples += 1
                exchange.read_since = min(exchange.read_since, time.monotonic())
            elif not exchange.was_read:
                exchange.samples = 0
                exchange.read_since = math.inf
            if exchange.was_read:
                read += 1
        return read

    def finish(self, seconds: float) -> None:
        """Send no further request, and wait this long for the outcomes of those in flight."""
        self._has_ended.set()
        deadline = time.monotonic() + seconds
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        self._sockets.close()

    def _run(self, client: Client, delay: float) -> None:
        self._has_ended.wait(delay)
        while not self._has_ended.is_set():
            if not (client.is_connected or self.may_connect):
                self._has_ended.wait(_RETRY_SECONDS)
                continue
            try:
                self._record(client, client.send())
            except OSError:
                self._has_ended.wait(_RETRY_SECONDS)
        client.close()

    def _record(self, client: Client, exchange: ProbeExchange) -> None:
        with self._lock:
            self.statuses.add(exchange.status)
            if exchange.was_read and exchange.previous is None:
                self.last_read_on_new = max(self.last_read_on_new, exchange.sent)
            elif exchange.was_read:
                self.last_read_on_reused = max(self.last_read_on_reused, exchange.sent)
            if not exchange.has_failed:
                if exchange.sent < self.signalled < exchange.ended:
                    self.completed += 1
            elif exchange.is_complete and exchange.sent > self.signalled:
                self.rejected += 1
                if exchange.sent > client.rejected_since + _TRAPPED_SECONDS:
                    self.trapped[client] = exchange.status
            elif len(self.failures) < _MAX_FAILURES:
                self.failures.append(exchange)
