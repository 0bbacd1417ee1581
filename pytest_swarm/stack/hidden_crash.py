"""Detects a server that has crashed while its reloader keeps the task alive, as `uvicorn --reload` does."""

from __future__ import annotations

import contextlib
import time

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.analysis.log_errors import SEARCHED_LINES
from pytest_swarm.cluster.logs.task_logs import read_task_log
from pytest_swarm.cluster.services.conditions import ApiObject, OperationFailed, slot_of, state_of
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.task_ports import listens
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.host.engine_client import running_container
from pytest_swarm.stack.start_failures import shows_hidden_crash

_POLL_SECONDS = 4.0


class HiddenCrashWatch:
    """The swarm notices such a crash only when the healthcheck gives up, and may need minutes for each attempt.

    A dependency may not have been ready, so the first task is killed, for the swarm to replace it. Only a second crash
    in its slot is final.
    """

    def __init__(self, swarm: Swarm, service: Service) -> None:
        self._swarm = swarm
        self._service = service
        self._next_poll = time.monotonic() + _POLL_SECONDS
        self._logs: dict[str, list[LogLine]] = {}
        self._first_in_slot: dict[object, str] = {}

    def check(self) -> None:
        """Call this while the service has not converged. Raises OperationFailed."""
        if time.monotonic() < self._next_poll:
            return
        with contextlib.suppress(*api_errors()):  # the wait itself reports those
            for task in filter(self._has_crashed, self._service.tasks()):
                if self._first_in_slot.setdefault(slot_of(task), task["ID"]) != task["ID"]:
                    raise OperationFailed(f"service {self._service.name} does not converge: its server crashed twice")
                self._kill(task)
        self._next_poll = time.monotonic() + _POLL_SECONDS

    def _has_crashed(self, task: ApiObject) -> bool:
        """A supervisor that starts the server again keeps logging, or gets it to listen."""
        if state_of(task) != "starting":
            return False
        log = read_task_log(self._swarm.api, task["ID"], SEARCHED_LINES)
        is_silent = log == self._logs.get(task["ID"])
        self._logs[task["ID"]] = log
        if not (is_silent and any(shows_hidden_crash(text) for _, text in log)):
            return False
        return not listens(self._swarm, self._service, ("starting",))

    def _kill(self, task: ApiObject) -> None:
        self._swarm.progress.note(f"the server of {self._service.name} crashed as it started, so its task is replaced")
        api = self._swarm.node_of(task).client.api
        if container := running_container(api, task):
            api.kill(container)
