"""Decides which managers a node obeys, which tasks to start and stop, and when its machine may shut down.

`agent.py` and `worker.py` run these rules on a real node; the simulated node runs them too. Pure: no clock, no engine.
"""

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec import Struct

from orchestrator.agent.task_rules import TaskLife, first_status
from orchestrator.model.session import Assignments
from orchestrator.model.task import Task, TaskStatus

PATIENCE_S = 10.0
"""How long no manager may be in touch at a shutdown. An election and a new session take a few seconds."""


class Fence:
    """Keeps out orders that are out of date."""

    def __init__(self, term: int) -> None:
        self.term = term
        """The number of the latest election heard of, in this life or an earlier one of the daemon.

        Store it where a restart finds it, before any order of that leader is carried out.
        """
        self._revision = 0

    def admits_leader(self, term: int) -> bool:
        """Whether no later leader than the one of this term has been heard of."""
        self.term = max(self.term, term)
        return term == self.term

    def admits(self, assignments: Assignments) -> bool:
        """Whether no newer assignments have come."""
        if assignments.network.revision < self._revision:
            return False
        self._revision = assignments.network.revision
        return True


def knows_of_tasks(assignments: Assignments) -> bool:
    """Whether the node has a task, or may send to one: then it matters how soon it hears of another node's death."""
    network = assignments.network
    return (
        bool(assignments.tasks)
        or any(service.endpoints or service.draining for service in network.services)
        or any(names.tasks for names in network.names)
    )


class Changes(Struct, frozen=True):
    """What new assignments mean for the node's tasks."""

    ended: tuple[TaskLife, ...]
    """To be broken off and erased; `TaskTable.forget` each when that is done."""
    begun: tuple[TaskLife, ...]
    """To be walked through their steps."""


class TaskTable:
    """All tasks of a node. `now` and `report` are as `TaskLife` takes them, but for the task's id."""

    def __init__(self, now: Callable[[], float], report: Callable[[str, TaskStatus], None]) -> None:
        self.lives: dict[str, TaskLife] = {}
        """The tasks that are assigned, by id."""
        self._now = now
        self._report = report
        self._erasing: dict[str, None] = {}
        self._found: dict[str, TaskStatus] | None = None
        """Containers that were here before this process; None until the engine was asked."""

    @property
    def statuses(self) -> tuple[tuple[str, TaskStatus], ...]:
        """(task id, status) of every task under way or at rest."""
        return tuple((task_id, life.status) for task_id, life in self.lives.items())

    @property
    def has_resumed(self) -> bool:
        return self._found is not None

    def resume(self, found: Mapping[str, TaskStatus], assigned: Collection[str]) -> list[str]:
        """Take note of the containers that the engine has; returns the ids of those to be erased, whose task is gone.

        To be called before the first `obey`, with the ids of the tasks that it will be given.
        """
        strangers = sorted(set(found) - set(assigned))
        self._found = {task_id: status for task_id, status in found.items() if task_id in assigned}
        self._erasing.update(dict.fromkeys(strangers))
        return strangers

    def obey(self, tasks: Sequence[Task]) -> Changes:
        """Make these the node's tasks: all of them, and no others."""
        assigned = {task.id for task in tasks}
        ended = [self.lives.pop(task_id) for task_id in list(self.lives) if task_id not in assigned]
        self._erasing.update((life.task.id, None) for life in ended)
        begun = []
        for task in tasks:
            if task.id in self.lives:
                self.lives[task.id].task = task
            elif task.id not in self._erasing:
                begun.append(self._begin(task))
        return Changes(tuple(ended), tuple(begun))

    def forget(self, task_id: str) -> None:
        """The task is erased: should it be assigned once more, it begins anew."""
        self._erasing.pop(task_id, None)

    def _begin(self, task: Task) -> TaskLife:
        found = (self._found or {}).pop(task.id, None)
        status = first_status(task, found, self._now())
        life = TaskLife(task, status, now=self._now, report=lambda news: self._report(task.id, news))
        self.lives[task.id] = life
        if (status.state, status.still_runs) != (task.status.state, task.status.still_runs):
            self._report(task.id, status)
        return life


class Departure:
    """A shutdown of the machine, which waits until the node's tasks have moved to other nodes.

    It began at `now`, and waits for `timeout` seconds at most.
    """

    def __init__(self, now: float, timeout: float) -> None:
        self._timeout = timeout
        self._ends_at = now + timeout
        self._patient_until = now + PATIENCE_S

    def end(self, now: float, told: Assignments | None) -> str:
        """Why there is nothing more to wait for, in a few words; "" while there is.

        `told` are the last assignments of the present session, which began after the node had said that it goes.
        """
        if told is not None:
            self._patient_until = now + PATIENCE_S
            if told.may_shut_down is None:
                return "the managers run an older version that does not move its tasks"
            if told.may_shut_down:
                return "its tasks have stopped and were rescheduled where possible"
        if now >= self._ends_at:
            return f"not all of its tasks moved within {self._timeout:g} s (SWARM_SHUTDOWN_TIMEOUT)"
        return "no manager can be reached" if now >= self._patient_until else ""
