"""Records when a starting task begins to listen, while its service is down and waits for the task's healthcheck."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Sequence

from pytest_swarm.checks.downtime.acceptance import CheckedStart
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.services.conditions import ApiObject, is_running, state_of
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.service_options import NANOSECONDS
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import running_container

_POLL_SECONDS = 1.0
_MAX_POLLS = 600
_UNSEEN_SECONDS = 3.0  # a task that no poll has shown as starting for this long has started, or the load has ended
_DEFAULT_SECONDS = {"Interval": 30.0, "StartPeriod": 0.0, "StartInterval": 5.0}


class CheckedStarts:
    """Collects the starts of one service's tasks, by task id. `on_tasks` is a listener of the service's observer."""

    def __init__(self, swarm: Swarm) -> None:
        self._swarm = swarm
        self._last_seen: dict[str, float] = {}
        self.starts: dict[str, CheckedStart] = {}

    def on_tasks(self, tasks: Sequence[ApiObject]) -> None:
        if not has_local_network(self._swarm) or any(map(is_running, tasks)):
            return
        for task in tasks:
            if state_of(task) == "starting":
                is_new = task["ID"] not in self._last_seen
                self._last_seen[task["ID"]] = time.monotonic()
                if is_new:
                    threading.Thread(target=self._follow, args=(task,), name="checked-starts", daemon=True).start()

    def _follow(self, task: ApiObject) -> None:
        for _ in range(_MAX_POLLS):
            time.sleep(_POLL_SECONDS)
            if time.monotonic() - self._last_seen[task["ID"]] > _UNSEEN_SECONDS:
                return
            if listening_ports(socket_tables(self._swarm, task)):
                with contextlib.suppress(*inspection_errors()):  # it has exited
                    self._record(task, clock.now())
                return

    def _record(self, task: ApiObject, listened: float) -> None:
        api = self._swarm.node_of(task).client.api
        # Only the container has the service's healthcheck settings merged with the image's.
        if container := running_container(api, task):
            check = api.inspect_container(container)["Config"].get("Healthcheck") or {}
            if check.get("Test", ["NONE"]) != ["NONE"]:
                seconds = [check.get(key, 0) / NANOSECONDS or default for key, default in _DEFAULT_SECONDS.items()]
                self.starts[task["ID"]] = CheckedStart(listened, *seconds)
