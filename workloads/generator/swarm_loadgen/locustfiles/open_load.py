"""The open load: requests are sent by the clock, however long the earlier ones take.

Run it as `python -m locust --headless -f open_schedule.py --rate 20 --requests 600 --targets n1:8080 --records DIR`.

Each request is due 1 / rate seconds after the last one was, and its time counts from then. So a service that stalls is
not asked less often, and its times include how long callers had to wait. A request that cannot be sent in time is not
sent at all: it is recorded as unsent, which makes the run invalid.
"""

from __future__ import annotations

import argparse
import functools
import http
import os
import pathlib
import time
from collections import deque
from typing import Any, ClassVar

import gevent
from gevent.pool import Group
from locust import User, events, task
from locust.env import Environment
from locust.exception import StopUser

from swarm_loadgen.asset_loader import Visitor
from swarm_loadgen.bodies import MOST_BODY_BYTES
from swarm_loadgen.clients import ClientMaker, has_http2
from swarm_loadgen.config import SAFE_METHODS, OpenLoad, add_options
from swarm_loadgen.http_client import Moment, SingleShotClient
from swarm_loadgen.record import ANSWERED, CLOSED_EARLY, ONLY_HTTP2, RESET, ClientRecord
from swarm_loadgen.run import Run
from swarm_loadgen.stalls import CLOCK
from swarm_loadgen.targets import Pace, parse_targets

# Each needs a connection and a greenlet. If the service does not answer, rate * timeout requests pile up.
MOST_IN_FLIGHT = 2000
VISITORS = 10
"""At least so many have a session each."""
MOST_KEPT = 4
"""So few keep no small server from answering others, and each is used often enough not to be closed as idle."""
_MOST_DOWNLOADS = 4
"""In flight in a load that adapts, where responses are very large. More would time out on our own bandwidth."""
_AT_ONCE_SECONDS = 0.2
_LOOK_SECONDS = 0.05
_FIRST_BEGINS_SECONDS = 5.0
"""An answer that begins later is waited for beside others."""
_FIRST_LONGEST_SECONDS = 15.0
_PAUSE_SECONDS = 0.05
_GLANCE_SECONDS = 0.01


@events.init_command_line_parser.add_listener  # type: ignore[untyped-decorator]
def add_arguments(parser: argparse.ArgumentParser, **_: Any) -> None:
    add_options(parser, OpenLoad)
    parser.add_argument("--rate-file", type=pathlib.Path, help="a file that says the rate, and may change at any time")
    parser.add_argument("--kept-every", type=int, default=0, metavar="N", help="every Nth goes over a kept connection")
    parser.add_argument("--first-alone", action="store_true", help="ask for more once one was answered")
    parser.add_argument("--websocket", metavar="PATH", help="hold WebSockets to this path meanwhile")
    parser.add_argument("--websocket-message", default="", metavar="TEXT", help="with which each begins")
    parser.add_argument("--websocket-heartbeat", default="", metavar="TEXT", help="which each sends now and then")


@events.test_start.add_listener  # type: ignore[untyped-decorator]
def start_run(environment: Environment, **_: Any) -> None:
    run = Timetable.run_state = Run(environment)
    options = run.options
    if options.websocket:
        run.hold_websockets(options.websocket, options.websocket_message, options.websocket_heartbeat)
    gevent.spawn(Timetable.run_state.watch)


class Timetable(User):
    """The clock of the load, not a user: starts each request when it is due, on its own greenlet."""

    fixed_count = 1
    run_state: ClassVar[Run]

    def on_start(self) -> None:
        self._idle: list[SingleShotClient] = []
        self._kept = KeptClients(self.run_state)
        self._under_way = Group()
        self._visitor: Visitor | None = None

    def on_stop(self) -> None:
        for client in self._idle:
            client.close()
        self._kept.close()

    @task
    def keep_the_schedule(self) -> None:
        run = self.run_state
        pace = Pace(run.options.rate_file or run.options.rate)
        starter = os.getppid()
        self._was_answered = not run.options.first_alone or has_first_answer(run, self._under_way)
        # The first answer may have shown what clients have to speak.
        self._visitor = Visitor(run) if run.options.assets else None
        if run.options.cookies:
            # Who keep cookies take turns: a single one would have only one session to lose.
            self._idle += [run.clients.new() for _ in range(VISITORS)]
        due = Moment.now()
        while (number := run.budget.take()) is not None:
            # Sleep even if late, so that the greenlets of earlier requests can run.
            gevent.sleep(max(0.0, due.monotonic - Moment.now().monotonic))
            while self._has_to_wait():
                gevent.sleep(_LOOK_SECONDS)
                due = Moment.now()
            if run.budget.in_flight > MOST_IN_FLIGHT:
                run.leave_unsent(number, due, f"not sent: {MOST_IN_FLIGHT} requests were in flight")
            else:
                self._under_way.spawn(self._send, number, due)
            due = due.after(pace.interval(run.budget.in_flight))
            due = due.after(pace.given_up(Moment.now().monotonic - due.monotonic))
            if os.getppid() != starter:
                # Whoever wanted to know was killed. Nobody else would end the load.
                run.budget.close()
        self._under_way.join()
        raise StopUser

    def _has_to_wait(self) -> bool:
        run = self.run_state
        if not self._was_answered:
            # A hundred requests without a response show no more than a few.
            return bool(run.budget.in_flight > run.options.rate)
        is_download = run.options.rate_file is not None and run.last_body_bytes > MOST_BODY_BYTES
        return is_download and run.budget.in_flight > _MOST_DOWNLOADS

    def _send(self, number: int, due: Moment) -> None:
        run = self.run_state
        late = Moment.now().monotonic - due.monotonic
        if late > run.options.late_after:
            run.leave_unsent(number, due, f"not sent: its turn came {late:.3f} s late")
            return
        every = run.options.kept_every
        kept = self._kept.take() if every and number % every == 0 else None
        # Else take the client that was used last: its connection is the least likely to have been closed as idle.
        client = kept or (self._idle.pop(0 if run.options.cookies else -1) if self._idle else run.clients.new())
        stalled = CLOCK.stalled()
        record = run.send(client, number, due, lambda record: kept if met_the_end(record, stalled) else None)
        self._was_answered |= record.request_class == ANSWERED
        if self._visitor is not None and record.request_class == ANSWERED:
            self._visitor.see(client)
        (self._kept.give_back if kept else self._idle.append)(client)


class KeptClients:
    """A few clients that keep their connections, as browsers and proxies do, and are used in turn."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._idle: deque[SingleShotClient] = deque()
        self._made = 0

    def take(self) -> SingleShotClient | None:
        """Return the one that was idle for the longest time, None if all are busy or none can keep a connection."""
        if self._run.clients.begins_only:
            return None
        if self._made < MOST_KEPT:
            self._made += 1
            return self._run.clients.new(keeps=True)
        return self._idle.popleft() if self._idle else None

    def give_back(self, client: SingleShotClient) -> None:
        self._idle.append(client)

    def close(self) -> None:
        for client in self._idle:
            client.close()


def met_the_end(record: ClientRecord, stalled_before: float) -> bool:
    """Whether the request met a connection that its server was just closing as idle. Browsers send it again then.

    A server that had the request in hand for a while has lost it. `stalled_before`: for how many seconds this process
    had been blocked when the request began.
    """
    waited = record.finished - (record.sent or record.finished) - ((record.stalled or 0.0) - stalled_before)
    return (
        record.reused is True
        and record.request_class in (CLOSED_EARLY, RESET)
        and record.stage in ("send", "head")
        and record.method in SAFE_METHODS
        and waited < _AT_ONCE_SECONDS
    )


def has_first_answer(run: Run, under_way: Group) -> bool:
    """Send one request after another until one is answered. False if that takes too long, or will not come.

    It is asked for alone, because it shows how the others are to be asked for. It may have no end: then a few clients
    hold it, instead of one for each request. And it may have to be in HTTP/2.
    """
    give_up = time.monotonic() + _FIRST_LONGEST_SECONDS
    while time.monotonic() < give_up and (number := run.budget.take()) is not None:
        client = run.clients.new(finds_streams=True)
        again = functools.partial(_in_http2, run.clients)
        asked = under_way.spawn(run.send, client, number, None, again, at_full_speed=True)
        until = time.monotonic() + _FIRST_BEGINS_SECONDS
        while not asked.ready() and (client.is_listening or time.monotonic() < until):
            gevent.sleep(_GLANCE_SECONDS)
        if not asked.ready():
            return False
        record = asked.get()
        client.close()
        if record.request_class == ANSWERED:
            if record.stage == "body":
                run.hold_streams()
            elif not run.clients.speaks_only_http2:
                run.clients.keeps_http2 = run.clients.finds_http2(*parse_targets(record.target)[0])
            return True
        if 0 < (record.status or 0) < http.HTTPStatus.INTERNAL_SERVER_ERROR:
            # It is there, and does not like the question.
            return False
        gevent.sleep(_PAUSE_SECONDS)
    return False


def _in_http2(clients: ClientMaker, record: ClientRecord) -> SingleShotClient | None:
    """Return a client that speaks it, if the server speaks nothing else."""
    if clients.speaks_only_http2:
        return None
    wants_it = record.error == ONLY_HTTP2 and has_http2()
    # Some say so only in TLS, and then end the connection.
    wants_it = wants_it or (
        record.request_class == CLOSED_EARLY and clients.finds_http2(*parse_targets(record.target)[0])
    )
    if wants_it:
        clients.speaks_only_http2 = True
    return clients.new() if wants_it else None
