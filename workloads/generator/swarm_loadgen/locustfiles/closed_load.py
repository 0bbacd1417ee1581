"""The closed load: each user has one request in flight at a time."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, ClassVar, cast

import gevent
from locust import User, events, task
from locust.env import Environment
from locust.exception import StopUser

from swarm_loadgen import locustfiles
from swarm_loadgen.config import ClosedLoad
from swarm_loadgen.record import ANSWERED
from swarm_loadgen.run import Run


def _load() -> ClosedLoad:
    return cast(ClosedLoad, locustfiles.CONFIG.workload)


@events.test_start.add_listener  # type: ignore[untyped-decorator]
def start_run(environment: Environment, **_: Any) -> None:
    # A remote worker loads both built-in loads.
    if isinstance(locustfiles.CONFIG.workload, ClosedLoad):
        SingleShotUser.run_state = Run(locustfiles.CONFIG, environment, locustfiles.ROLE)
        SingleShotUser.numbers = locustfiles.ROLE.share.turns()


class SingleShotUser(User):
    run_state: ClassVar[Run]
    numbers: ClassVar[Iterator[int]]

    def on_start(self) -> None:
        self.client = self.run_state.clients.new()
        # Users that send in lockstep would leave most of an update without a request.
        gevent.sleep(_load().stagger * next(self.numbers) / _load().users)

    def on_stop(self) -> None:
        self.client.close()

    @task
    def send_one(self) -> None:
        number = self.run_state.budget.take()
        if number is None:
            raise StopUser
        if self.run_state.send(self.client, number).request_class != ANSWERED:
            # A refused connection takes no time: without a pause, one second of refusals would use up the budget.
            gevent.sleep(_load().failure_pause)
