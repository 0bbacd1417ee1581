"""The closed load: each user has one request in flight, until a fixed number of requests has been sent.

Run it as `python -m locust --headless -f single_shot.py --requests 500 --targets n1:8080 --records DIR -u 10 -r 10`.
"""

from __future__ import annotations

import argparse
import itertools
from typing import Any, ClassVar

import gevent
from locust import User, events, task
from locust.env import Environment
from locust.exception import StopUser

from swarm_loadgen.config import ClosedLoad, add_options
from swarm_loadgen.record import ANSWERED
from swarm_loadgen.run import Run


@events.init_command_line_parser.add_listener  # type: ignore[untyped-decorator]
def add_arguments(parser: argparse.ArgumentParser, **_: Any) -> None:
    add_options(parser, ClosedLoad)
    parser.add_argument("--stagger", type=float, default=1.0, help="seconds over which the users start")


@events.test_start.add_listener  # type: ignore[untyped-decorator]
def start_run(environment: Environment, **_: Any) -> None:
    SingleShotUser.run_state = Run(environment)
    SingleShotUser.numbers = itertools.count()
    gevent.spawn(SingleShotUser.run_state.watch)


class SingleShotUser(User):
    """A user in a closed loop: it sends its next request when the last one has ended."""

    run_state: ClassVar[Run]
    numbers: ClassVar[itertools.count[int]]

    def on_start(self) -> None:
        options = self.run_state.options
        self.client = self.run_state.clients.new()
        # Users that all send at the same time would leave most moments of an update without a request.
        gevent.sleep(options.stagger * next(self.numbers) / max(1, options.num_users or 1))

    def on_stop(self) -> None:
        self.client.close()

    @task
    def send_one(self) -> None:
        run = self.run_state
        number = run.budget.take()
        if number is None:
            raise StopUser
        record = run.send(self.client, number)
        if record.request_class != ANSWERED:
            # A refusal takes no time: without a pause, one second of refusals would use up the whole budget.
            gevent.sleep(run.options.failure_pause)
