"""Finds the tasks that Docker's swarm mode reports as complete, although it stopped them as unhealthy.

It does so if a starting task shuts down gracefully, with exit code 0. For a moment, it even reports that task as
running. Only the container shows the cause.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from pytest_swarm.cluster.access import SwarmAccess
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.services.conditions import ApiObject, may_exit, state_of
from pytest_swarm.runtime.nested import lookup

_DEFAULT_RETRIES = 3
_ERROR = "dockerexec: unhealthy container"  # as after any other exit code


def was_unhealthy(container: ApiObject) -> bool:
    """Whether a stopped container had used up its healthcheck's retries. Its status is unhealthy after any stop."""
    retries = lookup(container, "Config.Healthcheck.Retries") or _DEFAULT_RETRIES
    return bool((lookup(container, "State.Health.FailingStreak") or 0) >= retries)


class UnhealthyExits:
    """Inspects a task's container once when the task has started, and once when it is complete."""

    def __init__(self, cluster: SwarmAccess) -> None:
        self._cluster = cluster
        self._known: dict[tuple[str, str], bool] = {}
        self._seen_starting: set[str] = set()

    def as_failed(self, service: ApiObject, tasks: Sequence[ApiObject]) -> Sequence[ApiObject]:
        """Return the tasks, with such tasks as failed. For a service that may exit, the swarm's view stands."""
        if self._cluster.engine.name != "docker" or may_exit(service):
            return tasks
        failed = {"State": "failed", "Err": _ERROR}
        return [{**task, "Status": task["Status"] | failed} if self._was_unhealthy(task) else task for task in tasks]

    def _was_unhealthy(self, task: ApiObject) -> bool:
        state = state_of(task)
        if state == "starting":
            self._seen_starting.add(task["ID"])
        has_just_started = state == "running" and task["ID"] in self._seen_starting
        if state != "complete" and not has_just_started:
            return False
        if (task["ID"], state) not in self._known:
            self._known[task["ID"], state] = was_unhealthy(self._container_of(task))
        return self._known[task["ID"], state]

    def _container_of(self, task: ApiObject) -> ApiObject:
        container_id = lookup(task, "Status.ContainerStatus.ContainerID")
        with contextlib.suppress(*inspection_errors()):  # the container may have been removed
            node = self._cluster.node_of(task)
            if container_id and not node.is_down:
                return dict(node.client.api.inspect_container(container_id))
        return {}
