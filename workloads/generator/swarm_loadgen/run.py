"""What our loads have in common: their arguments, the budget of requests, the records, and the end of a run.

Every request goes through `SingleShotClient`, which never retries, and fires Locust's own `request` event, so that
Locust's statistics, CSV and HTML agree with our records.
"""

from __future__ import annotations

import argparse
import dataclasses
import functools
import hashlib
import os
import pathlib
import re
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

import gevent
from locust import events, stats
from locust.env import Environment

from swarm_loadgen.clients import ClientMaker, has_http2
from swarm_loadgen.config import HELD_CLIENTS, STREAMS_FILE, WEBSOCKETS_FILE, WITH_BODY, Sending, add_options
from swarm_loadgen.control import ControlWatch
from swarm_loadgen.deadline import Deadline
from swarm_loadgen.failures import record_failure, record_own_failure
from swarm_loadgen.http_client import Moment, Settings, SingleShotClient
from swarm_loadgen.masking import Mask, printable
from swarm_loadgen.record import ANSWERED, UNSENT, ClientRecord
from swarm_loadgen.record_files import RecordFile, RequestBudget, abort, write_account
from swarm_loadgen.request import Request
from swarm_loadgen.stalls import CLOCK
from swarm_loadgen.targets import Targets, parse_targets

if TYPE_CHECKING:
    from swarm_loadgen.held_connections import HeldConnections

_FLUSH_SECONDS = 0.2
_LAST_SECONDS = 0.02
_CSV_SECONDS = 0.25
_TOTAL_TIMEOUT_MARGIN = 1.0
_PATH_SHOWN = 200
_NO_HTTP2 = "gRPC needs the package h2, which this load generator lacks: use `swarm-rollout watch` with the extra http2"
_KEY = os.urandom(16)

# This is how Locust lets one set it. By default, it writes its CSV once a second, and not at the end.
stats.CSV_STATS_INTERVAL_SEC = _CSV_SECONDS  # type: ignore[assignment] # it is only slept for


@events.init_command_line_parser.add_listener  # type: ignore[untyped-decorator]
def add_arguments(parser: argparse.ArgumentParser, **_: Any) -> None:
    add_options(parser, Sending)
    group = parser.add_argument_group("files and places")
    group.add_argument("--stop-file", type=pathlib.Path, help="nothing more is sent once there is such a file")
    group.add_argument("--targets", default="127.0.0.1:8080", help="HOST:PORT[,HOST:PORT...], used in turn")
    group.add_argument("--targets-file", type=pathlib.Path, help="a file that says them, and may change at any time")
    group.add_argument("--records", default=".", help="folder for requests.jsonl and end.json")
    group.add_argument("--run-id", default="run", help="prefix of every X-Request-Id")
    group.add_argument("--user-agent", default="swarm-rollout", help="sent unless the request file has one")
    group.add_argument("--request-file", type=pathlib.Path, help="headers, body and good statuses, as request.py reads")
    group.add_argument("--control", default="", help="HOST:PORT of the control target (default: none)")


class Run:
    """What the users of one process share: the budget, the records and the targets."""

    def __init__(self, environment: Environment) -> None:
        options: Any = environment.parsed_options
        gevent.spawn(CLOCK.tick_forever)
        self.options = options
        self.environment = environment
        self.budget = RequestBudget(options.requests or None)
        self.last_body_bytes = 0
        """The size of the last good response to the load's own request."""
        self._directory = pathlib.Path(options.records)
        self.records = RecordFile(self._directory / "requests.jsonl")
        self.beside: list[ControlWatch | HeldConnections] = [self._watch_control()] if options.control else []
        """What goes on beside the requests, and ends with them."""
        request = Request.read(options.request_file) if options.request_file else Request()
        request = request.with_user_agent(options.user_agent)
        self._request = dataclasses.replace(request, mask=Mask.of_request(request.headers, request.body, options.path))
        self.clients = ClientMaker(options, self._request, request.host_header)
        if self.clients.speaks_only_http2 and not has_http2():
            abort(_NO_HTTP2)
        self.targets = Targets(options.targets_file or parse_targets(options.targets))

    @property
    def longest_request(self) -> float:
        """How many seconds a request can take at most, whatever its peer does."""
        options = self.options
        timeouts: float = options.connect_timeout + options.body_seconds + options.read_timeout
        return timeouts + _TOTAL_TIMEOUT_MARGIN

    @property
    def address(self) -> str:
        """The URL that is asked for, as its users know it."""
        return f"{self._request.scheme}://{self._host}{self.options.path}"

    @property
    def mask(self) -> Mask:
        return self._request.mask

    @property
    def _host(self) -> str:
        return str(self._request.host_header or self.options.targets)

    def send(
        self,
        client: SingleShotClient,
        number: int,
        due: Moment | None = None,
        again: Callable[[ClientRecord], SingleShotClient | None] | None = None,
        *,
        at_full_speed: bool = False,
    ) -> ClientRecord:
        """Send one request of the budget, and record what became of it.

        `again` says which client sends it once more, if one does. Then only that counts. `at_full_speed`: the body is
        not sent slowly, even if those of other requests are.
        """
        options = self.options
        body = self._request.body
        if body is None and options.method in WITH_BODY:
            body = b"x" * options.body_bytes
        seconds = 0.0 if at_full_speed else options.body_seconds
        what = {"method": options.method, "path": options.path, "body": body, "body_seconds": seconds, "due": due}
        record = self._ask(client, number, what)
        if again is not None and (other := again(record)) is not None:
            record = self._ask(other, number, what)
            record.sent_again = True
        if record.request_class == ANSWERED and record.stage == "done":
            self.last_body_bytes = record.body_bytes
        self._record(record)
        return record

    def _ask(self, client: SingleShotClient, number: int, what: Mapping[str, Any]) -> ClientRecord:
        """Return the record of a request, whatever is raised: without it, the run would never end."""
        due = what.get("due") or Moment.now()
        try:
            host, port = self.targets.next()
            with Deadline(self.longest_request):
                return client.send(self._request_id(number), host, port, headers=self._request.headers, **what)
        except Exception as error:  # noqa: BLE001 - the record names it
            record = self._unsent(number, due, "")
            record.path = what.get("name") or what["path"].partition("?")[0]
            record_failure(record, error, self._request.mask)
            return record

    def load_file(
        self, client: SingleShotClient, number: int, path: str, judge: Callable[[ClientRecord], None]
    ) -> None:
        """Ask for a file that a page names, as one request of the budget. `judge` may change its record."""
        record = self._ask(client, number, {"path": path, "name": _name_of(path, self._request.mask)})
        try:
            judge(record)
        except Exception as error:  # noqa: BLE001 - the record names it
            record_own_failure(record, error, self._request.mask)
        self._record(record)

    def leave_unsent(self, number: int, due: Moment, reason: str) -> None:
        """Record a request of the budget that is not sent."""
        self._record(self._unsent(number, due, reason))

    def watch(self) -> None:
        """End the run when the budget is spent. Stop sending at the deadline, or when there is a stop file.

        Requests in flight always finish.
        """
        stop_file: pathlib.Path | None = self.options.stop_file
        deadline = time.monotonic() + self.options.deadline
        # A user that a bug has killed never finishes its request: end the run then, and let the account show it.
        give_up = CLOCK.now() + self.options.deadline + self.longest_request + _TOTAL_TIMEOUT_MARGIN
        pause = _FLUSH_SECONDS
        while not self.budget.spent and CLOCK.now() < give_up:
            gevent.sleep(pause)
            self.records.flush()
            if time.monotonic() > deadline or (stop_file is not None and stop_file.exists()):
                self.budget.close()
                # Somebody waits for the last answers.
                pause = _LAST_SECONDS
        self._record_unsent()
        self.records.close()
        for each in self.beside:
            each.stop()
        # Whoever waits for the records has them now, and Locust may take its time.
        write_account(self._directory / "end.json", self.budget)
        # Give Locust's CSV time for the last figures.
        gevent.sleep(2 * _CSV_SECONDS)
        assert self.environment.runner is not None
        self.environment.runner.quit()

    def hold_websockets(self, path: str, message: str, heartbeat: str) -> None:
        """Hold WebSockets to a path, on connections like those of the requests."""
        # Few loads do.
        from swarm_loadgen.held_connections import HeldConnections, open_websocket

        # The server may look at the scheme: it is in the header Origin.
        url = f"{'wss' if self._request.scheme == 'https' else 'ws'}://{self._host}{path}"
        said = (url, self._request.headers, self.options.read_timeout, message, heartbeat)
        open_one = functools.partial(open_websocket, self.clients.new(), self.targets, *said)
        self.beside.append(HeldConnections(open_one, HELD_CLIENTS, self._directory / WEBSOCKETS_FILE))

    def hold_streams(self) -> None:
        """Hold what the requests ask for, which has no end. From now on they only begin it."""
        from swarm_loadgen.held_connections import HeldConnections, open_stream

        self.clients.begins_only = True
        open_one = functools.partial(open_stream, self.clients.new(), self.targets, self.options.path, self._request)
        self.beside.append(HeldConnections(open_one, HELD_CLIENTS, self._directory / STREAMS_FILE))

    def _watch_control(self) -> ControlWatch:
        ((host, port),) = parse_targets(self.options.control)
        timeouts = Settings(connect_timeout=self.options.connect_timeout, read_timeout=self.options.read_timeout)
        return ControlWatch(host, port, timeouts, self._directory / "control.jsonl")

    def _request_id(self, number: int) -> str:
        return f"{self.options.run_id}-{number:06d}"

    def _record(self, record: ClientRecord) -> None:
        self.budget.finished += 1
        self.records.write(record)
        if record.request_class != UNSENT:
            _fire_request_event(self.environment, record, self._request.scheme)

    def _unsent(self, number: int, due: Moment, reason: str) -> ClientRecord:
        now = Moment.now()
        record = ClientRecord(self._request_id(number), "", due.epoch, due.monotonic, detail=reason)
        record.finished, record.finished_monotonic = now
        return record

    def _record_unsent(self) -> None:
        reason = f"not sent within the deadline of {self.options.deadline:g} s"
        for number in range(self.budget.started + 1, self.budget.total + 1):
            self.records.write(self._unsent(number, Moment.now(), reason))


def _name_of(path: str, mask: Mask) -> str:
    """Return an asset's path as it may be reported. A keyed hash replaces what is hidden, and tells assets apart."""
    shown = printable(re.split("[?;]", mask(path), maxsplit=1)[0])[:_PATH_SHOWN]
    if shown == path.removesuffix("?"):
        return path
    return f"{shown}?{hashlib.blake2b(path.encode(errors='replace'), key=_KEY, digest_size=4).hexdigest()}"


def _fire_request_event(environment: Environment, record: ClientRecord, scheme: str) -> None:
    failed = record.request_class != ANSWERED
    environment.events.request.fire(  # type: ignore[no-untyped-call]
        request_type=record.method,
        name=record.path,
        response_time=record.seconds * 1000,
        response_length=record.body_bytes,
        response=None,
        context={"request_id": record.request_id},
        exception=RuntimeError(record.request_class) if failed else None,
        start_time=record.scheduled,
        url=f"{scheme}://{record.target}{record.path}",
    )
