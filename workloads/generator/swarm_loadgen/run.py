"""Shared by open and closed loads: the budget (how many requests to send), the records, and the end of a run.

Every request goes through `SingleShotClient`, which never retries, and fires Locust's `request` event, so that Locust's
statistics, CSV and HTML agree with the records.
"""

from __future__ import annotations

import dataclasses
import functools
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import gevent
from locust.env import Environment

from swarm_loadgen.clients import ClientFactory, has_http2
from swarm_loadgen.config import REQUESTS_FILE, STREAMS_FILE, WEBSOCKETS_FILE, Config, HeldClients, Route
from swarm_loadgen.control import ControlProbe
from swarm_loadgen.deadline import Deadline
from swarm_loadgen.failures import record_failure, record_generator_failure
from swarm_loadgen.http_client import Moment, Settings, SingleShotClient
from swarm_loadgen.read_back import ReadBackRun
from swarm_loadgen.record import ANSWERED, UNSENT, ClientRecord
from swarm_loadgen.record_files import FLUSH_SECONDS, abort
from swarm_loadgen.role import Role, write_csv_often
from swarm_loadgen.routes import Routes
from swarm_loadgen.stalls import CLOCK
from swarm_loadgen.targets import Targets
from swarm_loadgen.write_reader import WriteReader

if TYPE_CHECKING:
    from swarm_loadgen.held_connections import HeldConnections

_DRAIN_POLL_SECONDS = 0.02
_TIMEOUT_MARGIN = 1.0
_NO_HTTP2 = "gRPC needs the package h2, which this load generator lacks: use `swarm-rollout watch` with the extra http2"

write_csv_often()
# Otherwise each request's greenlet records where it was spawned, for debugging.
gevent.config.track_greenlet_tree = False


class Run:
    """The state that all Locust users of a process share. A run ends Locust when its budget is spent."""

    def __init__(self, config: Config, environment: Environment, role: Role) -> None:
        gevent.spawn(CLOCK.tick_forever)
        route = config.route
        request = config.route.request
        self._config = config
        self._environment = environment
        self.role = role
        self.results = Path(config.results)
        self._records = role.open_records(self.results / REQUESTS_FILE)
        timeouts = Settings(connect_timeout=config.connect_timeout, read_timeout=config.read_timeout)
        self._background: list[ControlProbe | HeldConnections] = []
        if role.writes_results:
            self._background.append(ControlProbe(config, timeouts, role))
            role.on_stream = functools.partial(self._hold_stream, route)
        self._targets = Targets(Path(config.targets_file), role.share)
        self._host = request.host_header or "{}:{}".format(*self._targets.current()[0])
        self._request_timeout = config.connect_timeout + route.body_seconds + config.read_timeout + _TIMEOUT_MARGIN
        self._routes = Routes(config, role.share)
        self.request = dataclasses.replace(request, mask=self._routes.mask)
        self.origin = f"{request.scheme}://{self._host}"
        self.url = self.origin + route.path
        self.budget = role.budget(config.requests or None)
        self.clients = ClientFactory(config, self.request, role.share)
        # Reads have their own turns, so that they do not change which targets the load uses.
        reader = WriteReader(self.clients, Targets(Path(config.targets_file)), self._request_timeout)
        self._read_back = (
            ReadBackRun(config.read_back, reader, self._routes.prefix, self.results) if config.read_back else None
        )
        self.last_body_bytes = 0
        """The size of the last successful response, assets aside."""
        if self.clients.http2_only and not has_http2():
            abort(_NO_HTTP2)
        if role.writes_results and config.held.websocket:
            self._hold_websockets(config.held)
        if role.writes_results and config.held.stream:
            self._hold_stream(dataclasses.replace(route, path=config.held.stream))
        gevent.spawn(self._supervise)

    def send(
        self,
        client: SingleShotClient,
        number: int,
        due: Moment | None = None,
        retry: Callable[[ClientRecord], SingleShotClient | None] | None = None,
        *,
        at_full_speed: bool = False,
    ) -> ClientRecord:
        """Send and record one request of the budget.

        If `retry` returns a client, that client sends the request again, and only the second attempt is recorded.
        """
        route, is_write = self._routes.next(number)
        if at_full_speed:
            route = dataclasses.replace(route, body_seconds=0.0)
        record = self._attempt(client, number, route, due)
        if retry is not None and (other := retry(record)) is not None:
            record = self._attempt(other, number, route, due)
            record.sent_again = True
            client = other
        if is_write and self._read_back is not None:
            self._read_back.add(number, route, record, client)
        if record.request_class == ANSWERED and record.stage == "done":
            self.last_body_bytes = record.body_bytes
        self._record(record)
        return record

    def get(
        self, client: SingleShotClient, number: int, path: str, name: str, check: Callable[[ClientRecord], None]
    ) -> None:
        """Request another path as one request of the budget, and record it as `name`. `check` may change the record."""
        request = dataclasses.replace(self.request, body=None)
        record = self._attempt(client, number, Route("GET", path, request, 0, 0.0, name), None)
        try:
            check(record)
        except Exception as error:  # noqa: BLE001 - the record names it
            record_generator_failure(record, error, self.request.mask)
        self._record(record)

    def record_unsent(self, number: int, due: Moment, reason: str) -> None:
        self._record(self._unsent(number, due, reason))

    def _hold_websockets(self, options: HeldClients) -> None:
        """Keep WebSockets open until the run ends."""
        # Imported late, because few loads need websocket-client.
        from swarm_loadgen.held_connections import HeldConnections, open_websocket

        # The scheme becomes part of the Origin header, which the server may check.
        url = f"{'wss' if self.request.scheme == 'https' else 'ws'}://{self._host}{options.websocket}"
        arguments = (url, self.request.headers, self._config.read_timeout, options)
        connect = functools.partial(open_websocket, self.clients.new(), self._targets, *arguments)
        self._background.append(HeldConnections(connect, self.results / WEBSOCKETS_FILE))

    def hold_streams(self) -> None:
        """Keep the route's endless response open until the run ends. Further requests read only its beginning."""
        self.clients.is_streaming = True
        self.role.report_stream()

    def _hold_stream(self, route: Route) -> None:
        from swarm_loadgen.held_connections import HeldConnections, open_stream

        connect = functools.partial(open_stream, self.clients.new(), self._targets, route)
        self._background.append(HeldConnections(connect, self.results / STREAMS_FILE))

    def _attempt(self, client: SingleShotClient, number: int, route: Route, due: Moment | None) -> ClientRecord:
        """Send one request and return its record, even after an exception: without one, the run would never end."""
        began = due or Moment.now()
        request = route.request
        try:
            host, port = self._targets.next_of(client.usable_targets(self._targets.current()))
            client.prepare_for(request)
            with Deadline(self._request_timeout):
                return client.send(
                    self._request_id(number),
                    host,
                    port,
                    method=route.method,
                    path=route.path,
                    body=request.body,
                    body_seconds=route.body_seconds,
                    headers=request.headers,
                    due=due,
                    name=route.name,
                )
        except Exception as error:  # noqa: BLE001 - the record names it
            record = self._unsent(number, began, "")
            record.path = route.name or route.path.partition("?")[0]
            record_failure(record, error, self.request.mask)
            return record

    def _supervise(self) -> None:
        """Stop sending at the deadline or at the stop file, and end the run once the in-flight requests have ended."""
        config = self._config
        budget = self.budget
        deadline = time.monotonic() + config.deadline
        # A Locust user that crashed never finishes its request. The run ends anyway, and the summary shows it.
        hard_deadline = CLOCK.now() + config.deadline + self._request_timeout + _TIMEOUT_MARGIN
        pause = FLUSH_SECONDS
        while not budget.is_spent and CLOCK.now() < hard_deadline:
            gevent.sleep(pause)
            self._records.flush()
            if time.monotonic() > deadline:
                budget.close()
            elif config.stop_file and Path(config.stop_file).exists():
                budget.cancel()
            else:
                continue
            # The plugin is waiting for the last responses.
            pause = _DRAIN_POLL_SECONDS
        reason = f"not sent within the deadline of {config.deadline:g} s"
        for number in budget.untaken():
            self._records.write(self._unsent(number, Moment.now(), reason))
        self.role.wait_for_workers()
        self._records.close()
        for greenlet in self._background:
            greenlet.stop()
        # The plugin continues from here, without waiting for Locust's reports.
        counts = {"started": budget.started, "finished": budget.finished}
        self.role.report(self.results, {"requested": budget.total, "in_flight": budget.in_flight, **counts})
        if self._read_back is not None:
            self._read_back.finish()
        assert self._environment.runner is not None
        self.role.quit(self._environment.runner)

    def _request_id(self, number: int) -> str:
        return f"{self._config.run_id}-{number:06d}"

    def _unsent(self, number: int, due: Moment, reason: str) -> ClientRecord:
        record = ClientRecord(self._request_id(number), "", due.epoch, due.monotonic, detail=reason)
        record.finished, record.finished_monotonic = Moment.now()
        return record

    def _record(self, record: ClientRecord) -> None:
        self.budget.finished += 1
        self._records.write(record)
        if record.request_class == UNSENT:
            return
        self._environment.events.request.fire(  # type: ignore[no-untyped-call]
            request_type=record.method,
            name=record.path,
            response_time=record.seconds * 1000,
            response_length=record.body_bytes,
            response=None,
            context={"request_id": record.request_id},
            exception=None if record.request_class == ANSWERED else RuntimeError(record.request_class),
            start_time=record.scheduled,
            url=f"{self.request.scheme}://{record.target}{record.path}",
        )
