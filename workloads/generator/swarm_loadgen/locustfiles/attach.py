"""Connects a master and its workers. Locust loads this file last, so a user's `init` listeners have already run."""

from typing import Any

from locust import events
from locust.runners import Runner

from swarm_loadgen import locustfiles


@events.init.add_listener  # type: ignore[untyped-decorator]
def attach(runner: Runner, **_: Any) -> None:
    locustfiles.ROLE.attach(runner)
