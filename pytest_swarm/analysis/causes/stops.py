"""Finds the stopped task behind lost requests, and how it ended. Pure."""

from __future__ import annotations

import dataclasses
import enum
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.task_lifetimes import KILLED_EXIT_CODE, Drain, TaskLifetime


class Ending(enum.Enum):
    UNKNOWN = enum.auto()
    EXITED = enum.auto()
    """The task ended before its grace period did."""
    KILLED_FINISHING = enum.auto()
    """It was killed at the end of its grace period, while it worked on a request from before the signal."""
    KILLED_SERVING = enum.auto()
    """It was killed then because it had not begun to shut down."""


@dataclasses.dataclass(frozen=True)
class Stop:
    """`facts` and `ending` are those of the task that lost the most requests, and `images` those of all that did."""

    facts: TaskFacts = dataclasses.field(default_factory=TaskFacts)
    ending: Ending = Ending.UNKNOWN
    images: tuple[str, ...] = ()
    seconds: float = 0.0
    """From that task's withdrawal to its exit."""
    drain: Drain = dataclasses.field(default_factory=Drain)


def stop_behind(losses: Sequence[Entry], tasks: Sequence[TaskLifetime], stops: Mapping[str, TaskFacts]) -> Stop:
    """Describe the stop that lost these requests."""
    stopped = {task.task: task for task in tasks if task.task in stops and task.left_service < math.inf}
    if not stopped:
        return Stop()
    losses_by_task: dict[str, list[Entry]] = defaultdict(list)
    for entry in losses:
        losses_by_task[_task_of(entry, stopped)].append(entry)
    worst = max(losses_by_task, key=lambda task_id: len(losses_by_task[task_id]))
    task = stopped[worst]
    ending = _ending(task, stops[worst], losses_by_task[worst])
    images = tuple(dict.fromkeys(stops[task_id].image for task_id in losses_by_task))
    return Stop(stops[worst], ending, images, task.finished - task.left_service, task.drain)


def _task_of(entry: Entry, stopped: Mapping[str, TaskLifetime]) -> str:
    """Return the request's task or, if that is unknown, the one whose exit was closest to the loss."""
    candidates = [task_id for task_id in entry.task_ids if task_id in stopped] or list(stopped)
    return min(candidates, key=lambda task_id: abs(stopped[task_id].finished - entry.record.finished))


def _ending(task: TaskLifetime, facts: TaskFacts, losses: Sequence[Entry]) -> Ending:
    if facts.exit_code is None:
        return Ending.UNKNOWN
    # A task that runs out of memory has the same exit code.
    outlasted_grace = task.finished - task.left_service + task.near >= facts.grace_seconds
    if facts.exit_code != KILLED_EXIT_CODE or not outlasted_grace:
        return Ending.EXITED
    # A request that ran for less than the grace period was accepted after the signal.
    had_earlier_request = any(entry.record.seconds >= facts.grace_seconds for entry in losses)
    return Ending.KILLED_FINISHING if had_earlier_request and not facts.is_behind_shell else Ending.KILLED_SERVING
