"""The open load: requests are sent on a schedule, whatever the latency of earlier ones.

Each request is due 1 / rate seconds after the previous one, and its latency counts from then. This avoids coordinated
omission: a service that stalls gets no fewer requests. A request that cannot be sent in time is recorded as unsent,
which makes the run invalid.
"""

from __future__ import annotations

import functools
import http
import os
import time
from collections import deque
from pathlib import Path
from typing import Any, ClassVar, cast

import gevent
from locust import User, events, task
from locust.env import Environment
from locust.exception import StopUser

from swarm_loadgen import locustfiles
from swarm_loadgen.asset_loader import AssetLoader
from swarm_loadgen.bodies import MAX_BODY_BYTES
from swarm_loadgen.clients import ClientFactory, has_http2
from swarm_loadgen.config import SAFE_METHODS, OpenLoad
from swarm_loadgen.http_client import Moment, SingleShotClient
from swarm_loadgen.record import ANSWERED, CLOSED_EARLY, ONLY_HTTP2, RESET, ClientRecord
from swarm_loadgen.run import Run
from swarm_loadgen.stalls import CLOCK
from swarm_loadgen.targets import Pace

_MAX_IN_FLIGHT = 2000
"""Each request needs a connection and a greenlet. If the service hangs, rate * timeout requests pile up."""
_MIN_SESSIONS = 10  # clients with their own cookie jar
_MAX_KEEP_ALIVE = 4
"""Few enough connections not to block a small server, and for each to be used before it is closed as idle."""
_MAX_DOWNLOADS = 4
"""The limit of very large in-flight responses at an adaptive rate. More would time out on the client's bandwidth."""
_IDLE_CLOSE_SECONDS = 0.2  # a reused connection that fails this soon was being closed as idle
_FIRST_BYTE_SECONDS = 5.0
"""If the first response takes longer to begin, the schedule starts without it."""
_FIRST_RESPONSE_SECONDS = 15.0
_PAUSE_SECONDS = 0.05
_POLL_SECONDS = 0.01


def _load() -> OpenLoad:
    return cast(OpenLoad, locustfiles.CONFIG.workload)


@events.test_start.add_listener  # type: ignore[untyped-decorator]
def start_run(environment: Environment, **_: Any) -> None:
    # A remote worker loads both built-in loads.
    if not isinstance(locustfiles.CONFIG.workload, OpenLoad):
        return
    Scheduler.run_state = Run(locustfiles.CONFIG, environment, locustfiles.ROLE)


class Scheduler(User):
    """The only user of its process: starts each request on a new greenlet when it is due."""

    run_state: ClassVar[Run]

    def on_start(self) -> None:
        self._idle: list[SingleShotClient] = []
        self._idle_keep_alive: deque[SingleShotClient] = deque()
        self._keep_alive_count = 0

    def on_stop(self) -> None:
        for client in (*self._idle, *self._idle_keep_alive):
            client.close()

    @task
    def send_on_schedule(self) -> None:
        run = self.run_state
        url_clients = _load().url_clients
        pace = Pace(Path(url_clients.rate_file) if url_clients else _load().rate)
        parent = os.getppid()
        self._has_success = not url_clients or _send_first_request(run)
        # Clients are created only now, because the first response may have determined their protocol.
        self._assets = AssetLoader(run) if _load().assets and not locustfiles.CONFIG.routes else None
        if locustfiles.CONFIG.cookies:
            # Clients with cookies take turns: a single client would have only one session to lose.
            self._idle += [run.clients.new() for _ in range(_MIN_SESSIONS)]
        due = run.role.first_due(pace)
        while (number := run.budget.take()) is not None:
            # Sleep even if late, so that the greenlets of earlier requests can run.
            gevent.sleep(max(0.0, due.monotonic - time.monotonic()))
            while self._is_throttled():
                gevent.sleep(_PAUSE_SECONDS)
                due = Moment.now()
            if run.budget.in_flight > _MAX_IN_FLIGHT:
                run.record_unsent(number, due, f"not sent: {_MAX_IN_FLIGHT} requests were in flight")
            else:
                gevent.spawn_raw(self._send, number, due)
            due = run.role.next_due(due, pace.interval(run.budget.in_flight))
            due = due.after(pace.skipped(time.monotonic() - due.monotonic))
            if os.getppid() != parent:
                # The parent process was killed, and nothing else would stop the load.
                run.budget.close()
        # The run's deadline bounds this wait.
        while run.budget.in_flight:
            gevent.sleep(_POLL_SECONDS)
        raise StopUser

    def _is_throttled(self) -> bool:
        run = self.run_state
        if not self._has_success:
            # Until a request succeeds, allow only one second's worth in flight: more would show nothing new.
            return run.budget.in_flight > _load().rate / run.role.share.count
        is_download = _load().url_clients is not None and run.last_body_bytes > MAX_BODY_BYTES
        return is_download and run.budget.in_flight > _MAX_DOWNLOADS

    def _send(self, number: int, due: Moment) -> None:
        run = self.run_state
        late = time.monotonic() - due.monotonic
        if late > _load().late_after:
            run.record_unsent(number, due, f"not sent: {late:.3f} s behind schedule")
            return
        keep_alive = self._keep_alive_client(number)
        if keep_alive:
            client = keep_alive
        elif self._idle:
            # The most recently used client has the connection that is least likely to have been closed as idle.
            client = self._idle.pop(0 if locustfiles.CONFIG.cookies else -1)
        else:
            client = run.clients.new()
        stalled = CLOCK.stalled()
        record = run.send(client, number, due, lambda record: keep_alive if _hit_idle_close(record, stalled) else None)
        self._has_success |= record.request_class == ANSWERED
        if self._assets is not None and record.request_class == ANSWERED:
            self._assets.visit(client.response)
        (self._idle_keep_alive if keep_alive else self._idle).append(client)

    def _keep_alive_client(self, number: int) -> SingleShotClient | None:
        """Return the keep-alive client that has been idle longest, if this request is to use one and one is free."""
        every = url_clients.keep_alive_every if (url_clients := _load().url_clients) else 0
        if not every or number % every or self.run_state.clients.is_streaming:
            return None
        if self._keep_alive_count < _MAX_KEEP_ALIVE:
            self._keep_alive_count += 1
            return self.run_state.clients.new(keep_alive=True)
        return self._idle_keep_alive.popleft() if self._idle_keep_alive else None


def _hit_idle_close(record: ClientRecord, stalled_before: float) -> bool:
    """Whether the request used a connection that the server was just closing as idle. Browsers retry such a request.

    A request that was in flight for longer is lost. `stalled_before` is the total stall time when the request began.
    """
    waited = record.finished - (record.sent or record.finished) - ((record.stalled or 0.0) - stalled_before)
    return (
        record.reused is True
        and record.request_class in (CLOSED_EARLY, RESET)
        and record.stage in ("send", "head")
        and record.method in SAFE_METHODS
        and waited < _IDLE_CLOSE_SECONDS
    )


def _send_first_request(run: Run) -> bool:
    """Send one request at a time until one succeeds. Return False if that takes too long or cannot happen.

    The first response shows how to send the others. If it is an endless stream, a few clients hold it open instead of
    one for each request. The server may also require HTTP/2.
    """
    deadline = time.monotonic() + _FIRST_RESPONSE_SECONDS
    while time.monotonic() < deadline and (number := run.budget.take()) is not None:
        client = run.clients.new(detect_streams=True)
        retry = functools.partial(_switch_to_http2, run.clients)
        pending = gevent.spawn(run.send, client, number, None, retry, at_full_speed=True)
        first_byte_deadline = time.monotonic() + _FIRST_BYTE_SECONDS
        while not pending.ready() and (client.is_streaming or time.monotonic() < first_byte_deadline):
            gevent.sleep(_POLL_SECONDS)
        if not pending.ready():
            return False
        record = pending.get()
        client.close()
        if record.request_class == ANSWERED:
            if record.stage == "body":
                run.hold_streams()
            elif not run.clients.http2_only:
                run.clients.http2_keep_alive = run.clients.negotiates_http2(record.target)
            return True
        if 0 < (record.status or 0) < http.HTTPStatus.INTERNAL_SERVER_ERROR:
            # The server is up and rejects the request.
            return False
        gevent.sleep(_PAUSE_SECONDS)
    return False


def _switch_to_http2(clients: ClientFactory, record: ClientRecord) -> SingleShotClient | None:
    """Switch all clients to HTTP/2 and return one, if the record shows that the server supports nothing else."""
    if clients.http2_only:
        return None
    # Some servers show it only in the TLS handshake, and then close the connection.
    closed_in_tls = record.request_class == CLOSED_EARLY and clients.negotiates_http2(record.target)
    if closed_in_tls or (record.error == ONLY_HTTP2 and has_http2()):
        clients.http2_only = True
        return clients.new()
    return None
