"""Records how the tasks of a service were stopped.

When a load ends, the processes of the stopped version are gone. So each version is inspected once, in the background,
as soon as the desired state of its first task is shutdown.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import threading
from collections.abc import Sequence

from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.connection_tracking import parse_track
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.services.conditions import ApiObject, is_running, state_of, task_addresses
from pytest_swarm.cluster.services.service_spec import image_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.service_inspection import (
    container_of,
    declared_stop,
    inspected_stop,
    on_live_nodes,
    tracked_connections,
)
from pytest_swarm.measure.observers.unobserved import Unobserved
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.nested import lookup

_INSPECTION_SECONDS = 2.0  # an inspection takes longer only on a node that a fault has frozen
_EXITED = ("shutdown", "complete", "failed")


class StoppedTasks:
    """`on_tasks` follows the service's observer."""

    def __init__(self, swarm: Swarm, unobserved: Unobserved) -> None:
        self._unobserved = unobserved
        self._swarm = swarm
        self._ran: dict[str, ApiObject] = {}
        """The latest state of each task that was seen running, oldest task first."""
        self._addresses: dict[str, frozenset[str]] = {}
        self._inspections: dict[str, threading.Thread] = {}
        self._versions: dict[str, TaskFacts] = {}
        self.destinations: dict[str, float] = {}
        """The addresses to which the stopped versions had connected, and when that was read."""

    def on_tasks(self, tasks: Sequence[ApiObject]) -> None:
        for task in tasks:
            if state_of(task) == "running" or task["ID"] in self._ran:
                self._addresses.setdefault(task["ID"], task_addresses(task))
                self._ran[task["ID"]] = task
        for task in self._ran.values():
            if not is_running(task) and (version := _version_of(task)) not in self._inspections:
                self._start_inspection(version)

    def facts(self) -> dict[str, TaskFacts]:
        """Return the facts of each task that ran, by id. One that was deleted at once may never be seen stopping."""
        for inspection in list(self._inspections.values()):
            inspection.join(_INSPECTION_SECONDS)
        facts = {}
        for task_id, task in dict(self._ran).items():
            version = _version_of(task)
            if version not in self._versions:
                self._versions[version] = self._declared(task)
            facts[task_id] = dataclasses.replace(
                self._versions[version], exit_code=self._exit_code(task), addresses=self._addresses[task_id]
            )
        return facts

    def running(self) -> list[ApiObject]:
        """Return the tasks that ran at the last poll and can be inspected, oldest first."""
        with self._unobserved.recording("nodes"):
            return on_live_nodes(self._swarm, filter(is_running, dict(self._ran).values()))
        return []

    def _start_inspection(self, version: str) -> None:
        alive = [task for task in self._ran.values() if state_of(task) == "running" and _version_of(task) == version]
        # A task that is not stopping yet is the best witness: it cannot exit during the inspection.
        alive.sort(key=is_running, reverse=True)
        inspection = threading.Thread(target=self._inspect, args=(version, alive), name="stopped-tasks", daemon=True)
        inspection.start()
        self._inspections[version] = inspection

    def _inspect(self, version: str, tasks: Sequence[ApiObject]) -> None:
        if not has_local_network(self._swarm):
            return
        for task in tasks:
            with contextlib.suppress(*inspection_errors()):  # it has exited; the next task or the specification is read
                self._versions[version] = inspected_stop(self._swarm, task)
                tracks = filter(None, map(parse_track, tracked_connections(self._swarm, task)))
                self.destinations |= {track.asked: clock.now() for track in tracks}
                return

    def _exit_code(self, task: ApiObject) -> int | None:
        if state_of(task) not in _EXITED:
            return None
        with contextlib.suppress(*inspection_errors()):
            if self._swarm.engine.name == "docker":
                code = lookup(task, "Status.ContainerStatus.ExitCode")
                return None if code is None else int(code)
            # swarmd reports 0 for every task that it has stopped, so only the container has the exit code.
            if has_local_network(self._swarm) and not (node := self._swarm.node_of(task)).is_down:
                return int(node.client.api.inspect_container(container_of(task))["State"]["ExitCode"])
        return None

    def _declared(self, task: ApiObject) -> TaskFacts:
        image = {}
        with self._unobserved.recording("image"):
            image = self._swarm.api.inspect_image(image_of({"TaskTemplate": task["Spec"]}))["Config"]
        return declared_stop(task, image)


def _version_of(task: ApiObject) -> str:
    """Tasks with the same image may still differ in their command or their stop signal."""
    return json.dumps(task["Spec"], sort_keys=True)
