"""Decides which leader a node accepts, which tasks to start and stop, and when its machine may shut down.

`agent.py` and `worker.py` run these rules on a real node; the simulated node runs them too. Pure: no clock, no engine.
"""

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec import Struct

from orchestrator.agent.task_rules import TaskStateMachine, first_status
from orchestrator.model.session import Assignments
from orchestrator.model.task import Task, TaskStatus

MANAGER_TIMEOUT_S = 10.0
"""How long a shutdown waits while no manager is reachable. An election and a new session take a few seconds."""


class Fence:
    """Rejects stale leaders and stale assignments."""

    def __init__(self, term: int) -> None:
        self.term = term
        """The highest Raft term seen, including before a restart of the daemon.

        The caller must persist the term before it applies any assignment from that term's leader.
        """
        self._revision = 0

    def admits_leader(self, term: int) -> bool:
        """Record the term, and return whether it is the highest seen."""
        self.term = max(self.term, term)
        return term == self.term

    def admits(self, assignments: Assignments) -> bool:
        """Record the assignments' revision, and return whether it is the highest seen."""
        if assignments.network.revision < self._revision:
            return False
        self._revision = assignments.network.revision
        return True


def runs_or_routes_to_tasks(assignments: Assignments) -> bool:
    """Whether the node runs or routes to any task. Only then does fast failure detection matter."""
    network = assignments.network
    return (
        bool(assignments.tasks)
        or any(service.endpoints or service.draining for service in network.services)
        or any(zone.tasks for zone in network.dns_zones)
    )


class Changes(Struct, frozen=True):
    """The effect of new assignments on the node's tasks."""

    removed: tuple[TaskStateMachine, ...]
    """Tasks to cancel and remove. Call `TaskTable.forget` for each afterwards."""
    added: tuple[TaskStateMachine, ...]
    """Tasks to start."""


class TaskTable:
    """All tasks of a node. `now` and `report` are as in `TaskStateMachine`, but `report` also takes the task id."""

    def __init__(self, now: Callable[[], float], report: Callable[[str, TaskStatus], None]) -> None:
        self.machines: dict[str, TaskStateMachine] = {}
        """The assigned tasks, by id."""
        self._now = now
        self._report = report
        self._removing: dict[str, None] = {}
        self._existing: dict[str, TaskStatus] | None = None
        """Statuses of containers that predate this process; None until the engine has been queried."""

    @property
    def statuses(self) -> tuple[tuple[str, TaskStatus], ...]:
        """(task id, status) of every assigned task."""
        return tuple((task_id, machine.status) for task_id, machine in self.machines.items())

    @property
    def has_resumed(self) -> bool:
        return self._existing is not None

    def resume(self, found: Mapping[str, TaskStatus], assigned: Collection[str]) -> list[str]:
        """Record the engine's existing containers, and return the ids of orphaned tasks, which must be removed.

        Call this before the first `assign`, with the ids of the tasks that `assign` will receive.
        """
        orphans = sorted(set(found) - set(assigned))
        self._existing = {task_id: status for task_id, status in found.items() if task_id in assigned}
        self._removing.update(dict.fromkeys(orphans))
        return orphans

    def assign(self, tasks: Sequence[Task]) -> Changes:
        """Replace the node's set of tasks."""
        assigned = {task.id for task in tasks}
        removed = [self.machines.pop(task_id) for task_id in list(self.machines) if task_id not in assigned]
        self._removing.update((machine.task.id, None) for machine in removed)
        added = []
        for task in tasks:
            if task.id in self.machines:
                self.machines[task.id].task = task
            elif task.id not in self._removing:
                added.append(self._begin(task))
        return Changes(tuple(removed), tuple(added))

    def forget(self, task_id: str) -> None:
        """Record that the task's removal is complete. If the task is assigned again, it starts from scratch."""
        self._removing.pop(task_id, None)

    def _begin(self, task: Task) -> TaskStateMachine:
        found = (self._existing or {}).pop(task.id, None)
        status = first_status(task, found, self._now())
        machine = TaskStateMachine(task, status, now=self._now, report=lambda reported: self._report(task.id, reported))
        self.machines[task.id] = machine
        if (status.state, status.is_running_unhealthy) != (task.status.state, task.status.is_running_unhealthy):
            self._report(task.id, status)
        return machine


class ShutdownWait:
    """A machine shutdown that waits until the node's tasks have been rescheduled.

    The wait starts at `now` and lasts at most `timeout` seconds.
    """

    def __init__(self, now: float, timeout: float) -> None:
        self._timeout = timeout
        self._deadline = now + timeout
        self._manager_deadline = now + MANAGER_TIMEOUT_S

    def end_reason(self, now: float, assignments: Assignments | None) -> str:
        """Return the reason to stop waiting, or "" to keep waiting.

        `assignments` are the latest of the current session, which must have started after the node announced its
        shutdown.
        """
        if assignments is not None:
            self._manager_deadline = now + MANAGER_TIMEOUT_S
            if assignments.may_shut_down is None:
                return "the managers run an older version that does not move its tasks"
            if assignments.may_shut_down:
                return "its tasks have stopped and were rescheduled where possible"
        if now >= self._deadline:
            return f"not all of its tasks moved within {self._timeout:g} s (SWARM_SHUTDOWN_TIMEOUT)"
        return "no manager can be reached" if now >= self._manager_deadline else ""
