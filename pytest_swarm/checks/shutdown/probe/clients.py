"""Clients that keep a server busy, and record which of their requests the server had read."""

from __future__ import annotations

import contextlib
import dataclasses
import http
import math
import socket
import threading
import time
from collections.abc import Callable

from pytest_swarm.checks.shutdown.probe.exchange import Client, ProbeExchange, ProbeRoute
from pytest_swarm.checks.shutdown.probe.sockets import SocketLookup

_TRAPPED_SECONDS = 0.5
_RETRY_SECONDS = 0.02
_POLL_SECONDS = 0.002
_IDLE_SECONDS = 0.25
_LATE_SECONDS = 0.3
_CONNECT_SECONDS = 0.2
_OVERDUE_SECONDS = 1.5
"""The time within which a stopping server closes a keep-alive connection, if it has nothing else to wait for."""
_HEAD_SECONDS = 0.2
_MAX_FAILURES = 2000
_MAX_RUNS = 12


@dataclasses.dataclass
class ClientStreak:
    """Successive requests of one client that all succeeded, or were all rejected."""

    sent: float
    ended: float
    is_rejected: bool
    count: int = 1


class BusyClient(Client):
    """A client with the history of its requests."""

    def __init__(self, route: ProbeRoute, name: str, *, keeps_alive: bool) -> None:
        super().__init__(route, keeps_alive=keeps_alive)
        self.name = f"keep-alive {name}" if keeps_alive else name
        self.was_connected_early = False
        self.runs: list[ClientStreak] = []
        self.rejected_since = math.inf
        """Since when every request on the current connection has got an error response."""

    def add_to_runs(self, exchange: ProbeExchange, signalled: float) -> None:
        """Add a request to the client's streaks. The request in flight at the signal starts a new streak."""
        last = self.runs[-1] if self.runs else None
        is_rejected = exchange.has_failed
        if (
            last is not None
            and last.is_rejected == is_rejected
            and exchange.sent - last.ended < _IDLE_SECONDS
            and not last.sent < signalled < exchange.ended
        ):
            last.ended = exchange.ended
            last.count += 1
        elif len(self.runs) < _MAX_RUNS:
            self.runs.append(ClientStreak(exchange.sent, exchange.ended, is_rejected))


class BusyClients:
    """Clients that send requests without a pause, half of them on keep-alive connections."""

    def __init__(self, route: ProbeRoute, sockets: SocketLookup, size: int, spacing: float) -> None:
        self._route = route
        self._sockets = sockets
        self._listeners = sockets.count_listeners(route.address[1])
        self._has_ended = threading.Event()
        self._lock = threading.Lock()
        self.clients = [
            BusyClient(route, f"client {number // 2 + 1}", keeps_alive=number % 2 == 0) for number in range(size)
        ]
        self.may_connect = True
        self.signalled = math.inf
        """When the server got its signal."""
        self.released = math.inf
        """When the last suspension ends."""
        self.failures: list[tuple[BusyClient, ProbeExchange]] = []
        """The failed requests with their clients, except error responses to requests sent after the signal."""
        self.statuses: set[int] = set()
        self.lowest_latency = math.inf
        self.completed = 0
        """The requests that the server had read before the signal, and finished after it."""
        self.last_completed = -math.inf
        self.rejected = 0
        """The requests that were sent after the signal, and got an error response."""
        self.trapped: dict[str, int] = {}
        """The clients whose connection stayed open although it only returned errors, with the status."""
        self.rejects_only_route = False
        """Whether the route returned 503 after the signal, while another path did not."""
        self.last_listening = -math.inf
        self.first_closed = math.inf
        self.last_read_on_new = -math.inf
        self.last_read_on_reused = -math.inf
        """When the last request that the server read was sent, by whether its connection was reused."""
        # The clients start one after another, so that their requests are in different stages at the signal.
        self._threads = [
            threading.Thread(target=self._run, args=(client, number * spacing), daemon=True)
            for number, client in enumerate(self.clients)
        ]
        for thread in self._threads:
            thread.start()

    def sample(self) -> int:
        """Ask the kernel which in-flight requests the server has read, and return their number."""
        if self._sockets.count_listeners(self._route.address[1]) >= self._listeners:
            self.last_listening = time.monotonic()
            self.first_closed = math.inf
        else:
            self.first_closed = min(self.first_closed, time.monotonic())
        read = 0
        for client in self.clients:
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

    def add_late_client(self) -> None:
        """Connect now, and send the first request only once the server is stopping. It must respond, or close."""
        self._add_connected("late client", self._run_late)

    def add_idle_client(self, delay: float) -> None:
        """Connect now, and send a request this long after the listener closes, to see whether the server rejects it.

        The busy clients may not show that, because a stopping server closes their connections after each response.
        """
        self._add_connected("idle client", lambda client: self._run_idle(client, delay))

    def adopt(self, connection: socket.socket, last_sent: float) -> None:
        """Keep the connection of a finished suspension busy, in the caller's thread, until the server closes it.

        On a fast route, the other keep-alive connections are idle at the signal, and a server may close only those.
        """
        client = BusyClient(self._route, "after hold", keeps_alive=True)
        client.take_over(connection, last_sent)
        self.clients.append(client)
        while client.is_connected and not self._has_ended.is_set():
            if time.monotonic() > max(self.first_closed, self.released) + _OVERDUE_SECONDS:
                # The exit would interrupt an instant request only by chance.
                client.head_seconds = _HEAD_SECONDS
            with contextlib.suppress(OSError):
                self._send(client)
        client.close()

    def finish(self, seconds: float) -> None:
        """Send no further request, and wait this long for the outcomes of those in flight."""
        self._has_ended.set()
        deadline = time.monotonic() + seconds
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))

    def _add_connected(self, name: str, run: Callable[[BusyClient], None]) -> None:
        client = BusyClient(self._route, name, keeps_alive=False)
        with contextlib.suppress(OSError):
            client.connect(_CONNECT_SECONDS)
            client.was_connected_early = True
            self.clients.append(client)
            self._threads.append(threading.Thread(target=run, args=(client,), daemon=True))
            self._threads[-1].start()

    def _run(self, client: BusyClient, delay: float) -> None:
        self._has_ended.wait(delay)
        while not self._has_ended.is_set():
            if not (client.is_connected or self.may_connect):
                self._has_ended.wait(_RETRY_SECONDS)
                continue
            try:
                self._send(client)
            except OSError:
                self._has_ended.wait(_RETRY_SECONDS)
        client.close()

    def _run_late(self, client: BusyClient) -> None:
        while not self._has_ended.wait(_RETRY_SECONDS):
            if time.monotonic() > self.signalled + _LATE_SECONDS:
                exchange = client.send()
                with self._lock:
                    if not exchange.is_complete:
                        self.failures.append((client, exchange))
                break
        client.close()

    def _run_idle(self, client: BusyClient, delay: float) -> None:
        while not self._has_ended.wait(_POLL_SECONDS):
            if time.monotonic() > self.first_closed + delay:
                exchange = client.send()
                with self._lock:
                    if exchange.is_complete:
                        self._record(client, exchange)
                break
        client.close()

    def _send(self, client: BusyClient) -> None:
        was_served = client.rejected_since == math.inf
        exchange = client.send()
        if exchange.status >= 500 and client.is_connected:
            client.rejected_since = min(client.rejected_since, exchange.ended)
        else:
            client.rejected_since = math.inf
        with self._lock:
            self._record(client, exchange)
        is_unavailable = exchange.status == http.HTTPStatus.SERVICE_UNAVAILABLE and exchange.ended > self.signalled
        if is_unavailable and was_served and not self.rejects_only_route:
            other = client.send(self._route.to_unknown_path)
            self.rejects_only_route |= not other.has_failed

    def _record(self, client: BusyClient, exchange: ProbeExchange) -> None:
        self.statuses.add(exchange.status)
        if exchange.was_read and exchange.previous is None:
            self.last_read_on_new = max(self.last_read_on_new, exchange.sent)
        elif exchange.was_read:
            self.last_read_on_reused = max(self.last_read_on_reused, exchange.sent)
        if not exchange.has_failed:
            client.add_to_runs(exchange, self.signalled)
            if exchange.ended < self.signalled:
                self.lowest_latency = min(self.lowest_latency, exchange.seconds)
            if exchange.read_since < self.signalled < exchange.ended:
                self.completed += 1
                self.last_completed = max(self.last_completed, exchange.ended)
        elif exchange.is_complete and exchange.sent > self.signalled:
            client.add_to_runs(exchange, self.signalled)
            self.rejected += 1
            if exchange.sent > client.rejected_since + _TRAPPED_SECONDS:
                self.trapped[client.name] = exchange.status
        elif len(self.failures) < _MAX_FAILURES:
            self.failures.append((client, exchange))
