"""Records how the tasks that a service gets during a load were started."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence

from pytest_swarm.analysis.causes.hidden_losses import ROLLBACK_CONFIG, UPDATE_CONFIG, NewTask
from pytest_swarm.cluster.services.conditions import (
    ApiObject,
    is_live,
    is_updating,
    parse_timestamp,
    slot_of,
    state_of,
    update_state,
    was_updating_at,
)
from pytest_swarm.cluster.services.service_spec import UpdatePolicy, update_policy
from pytest_swarm.runtime.host.engine_client import engine_errors


class NewTasks:
    """Records the update policy of each new task of a service.

    `on_tasks` follows the service's observer. `inspect` returns the service's JSON, and `before` is the first.
    """

    def __init__(self, inspect: Callable[[], ApiObject], before: ApiObject) -> None:
        self._inspect = inspect
        self._earlier: set[str] | None = None
        self._tasks: dict[str, NewTask] = {}
        self._first_template: ApiObject | None = None
        self.policy: UpdatePolicy = update_policy(before["Spec"])
        """The policy of the first update, which may have brought its own; until then, the service's."""

    @property
    def tasks(self) -> list[NewTask]:
        return list(self._tasks.values())

    def on_tasks(self, tasks: Sequence[ApiObject]) -> None:
        if self._earlier is None:
            # The change may have begun before the first poll, so a task that has yet to run is new.
            self._earlier = {task["ID"] for task in tasks if state_of(task) == "running" or not is_live(task)}
        new = [task for task in tasks if task["ID"] not in self._earlier]
        if unknown := [task for task in new if task["ID"] not in self._tasks]:
            with contextlib.suppress(*engine_errors()):  # the leader may be changing; the next poll tries again
                self._add(unknown, self._inspect(), _slots_wanted(tasks))

    def _add(self, tasks: Sequence[ApiObject], service: ApiObject, replicas: int) -> None:
        """Record new tasks with the policy under which they were created."""
        spec = service["Spec"]
        is_rollback = update_state(service).startswith("rollback")
        # Read the policy now: a rollback or a further update replaces it.
        policy = update_policy({"UpdateConfig": spec.get("RollbackConfig")} if is_rollback else spec)
        for task in tasks:
            if not (is_updating(service) or was_updating_at(service, parse_timestamp(task["CreatedAt"]))):
                self._tasks[task["ID"]] = NewTask(task["ID"], replicas)
                continue
            section = ROLLBACK_CONFIG if is_rollback else UPDATE_CONFIG
            self._tasks[task["ID"]] = NewTask(task["ID"], replicas, section, policy.order, policy.parallelism)
            self._first_template = self._first_template or task["Spec"]
            # A hold replaces its first half under a policy of its own, so the last task counts.
            if task["Spec"] == self._first_template and not is_rollback:
                self.policy = policy


def _slots_wanted(tasks: Sequence[ApiObject]) -> int:
    """Count the slots that should have a task. The specification of a global service has no number of replicas."""
    return len({slot_of(task) for task in tasks if task["DesiredState"] in ("ready", "running")})
