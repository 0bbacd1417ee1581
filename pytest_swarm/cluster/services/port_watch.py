"""Ends the wait for a task that `swarmd` keeps from running because it listens on another port than it publishes."""

from __future__ import annotations

import time
from collections.abc import Sequence

from pytest_swarm.cluster.access import ServiceAccess
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject, is_running, parse_timestamp, revision_of, state_of
from pytest_swarm.cluster.services.exposed_ports import exposed_ports
from pytest_swarm.cluster.services.listening_ports import (
    SOCKET_TABLES,
    describe_listeners,
    listening_ports,
    loopback_ports,
)
from pytest_swarm.cluster.services.service_spec import image_of, stack_of
from pytest_swarm.cluster.services.task_failures import CannotConverge, dependencies_ready_at
from pytest_swarm.cluster.services.task_scripts import run_script
from pytest_swarm.cluster.services.wrong_ports import HeldTask, has_wrong_port, is_held_in_vain, target_ports
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.errors import is_expected

__tracebackhide__ = is_expected
_POLL_SECONDS = 1.0
_HELD = "nothing listens on published"  # in the status of such a task


class PortWatch:
    """Reads the sockets of such a task for `wrong_ports.py`. The wait ends in `timeout` seconds."""

    def __init__(self, service: ServiceAccess, timeout: float) -> None:
        self._service = service
        self._deadline = clock.now() + timeout
        self._next_poll = 0.0
        self._elsewhere_since: dict[str, float] = {}
        self._has_reported = False

    def check(self, state: ApiObject, tasks: Sequence[ApiObject]) -> None:
        """Raise CannotConverge, or report the wrong port once if the wait may still succeed."""
        cluster = self._service.cluster
        task = next(filter(_is_held, tasks), None)
        if task is None or time.monotonic() < self._next_poll or not isinstance(cluster.nodes[0], Node):
            return
        self._next_poll = time.monotonic() + _POLL_SECONDS
        spec = state["Spec"]
        tables = run_script(cluster, task, SOCKET_TABLES)
        held = self._observe(spec, task, tables, [other for other in tasks if is_running(other)])
        if held is None or not has_wrong_port(held):
            return
        target, published = min(target_ports(spec).items())
        reason = describe_listeners(self._service.name, tables, published, target, as_keyword=not stack_of(spec))
        # A server may open its port only when its database responds.
        if is_held_in_vain(spec, held) and clock.now() > dependencies_ready_at(cluster.api.tasks(), state["ID"]):
            raise CannotConverge(f"service {self._service.name} does not converge: {reason}")
        if not self._has_reported:
            self._has_reported = True
            cluster.progress.note(f"swarmd still waits for port {target}; unless that opens later, {reason}")

    def _observe(self, spec: ApiObject, task: ApiObject, tables: str, running: Sequence[ApiObject]) -> HeldTask | None:
        """Return None unless the task listens only elsewhere, and no task of its version has got further."""
        cluster = self._service.cluster
        targets = target_ports(spec).keys()
        ports = listening_ports(tables) | (loopback_ports(tables) & targets)
        runs_elsewhere = any(revision_of(other["Spec"]) == revision_of(task["Spec"]) for other in running)
        if not targets or not ports or listening_ports(tables) & targets or runs_elsewhere:
            return None
        since = self._elsewhere_since.setdefault(task["ID"], time.monotonic())
        return HeldTask(
            targets=targets,
            ports=ports,
            seconds=time.monotonic() - since,
            age_at_deadline=self._deadline - parse_timestamp(task["CreatedAt"]),
            exposed=set(exposed_ports(cluster, image_of(spec))),
            old_ports=listening_ports(run_script(cluster, running[0], SOCKET_TABLES)) if running else set(),
        )


def _is_held(task: ApiObject) -> bool:
    is_starting = state_of(task) == "starting" and task["DesiredState"] == "running"
    return is_starting and _HELD in (task["Status"].get("Message") or "")
