"""From when until when each task of a service ran, by the changes of state that were seen. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterable

NEAR_SECONDS = 1.0
"""Tasks are looked at five times a second, and a client notices an end a moment later.

On a machine that has too much to do, the looks are further apart: see `TaskLifetime.near`.
"""
_BEGUN = ("starting", "running")
_ENDED_BY_ITSELF = ("failed", "complete")


@dataclasses.dataclass(frozen=True)
class Transition:
    """A task was seen in a new state. `time` is seconds since the epoch, and late by `unseen_seconds` at most.

    A running task that the cluster no longer lists has the state "removed".
    """

    time: float
    task: str
    slot: int
    node: str
    state: str
    desired: str
    unseen_seconds: float = 0.0
    """For how long nobody had looked before: it may have happened so much earlier."""


@dataclasses.dataclass(frozen=True)
class TaskLifetime:
    """From when until when a task ran, seconds since the epoch; `slot` as the API counts."""

    slot: int
    started: float
    finished: float
    has_failed: bool = False
    """Whether it ended by itself, while it was to go on running."""
    told_to_stop: float = math.inf
    task: str = dataclasses.field(default="", compare=False)
    """Its id."""
    near: float = dataclasses.field(default=NEAR_SECONDS, compare=False)
    """How much earlier than these moments it may have happened: more than usual if nobody looked for long."""
    begun: float = dataclasses.field(default=math.inf, compare=False)
    """When its container was first seen to start: before it counts as running if it has a healthcheck."""

    @property
    def since(self) -> float:
        """From when on its program may have done something."""
        return min(self.begun, self.started)

    def serves_at(self, moment: float) -> bool:
        """Whether it may have answered then."""
        return self.started - self.near <= moment <= self.finished


def lifetimes_of(transitions: Iterable[Transition]) -> tuple[TaskLifetime, ...]:
    """When each task ran, from the changes of state that were seen."""
    started: dict[str, Transition] = {}
    finished: dict[str, Transition] = {}
    told_to_stop: dict[str, float] = {}
    begun: dict[str, float] = {}
    unseen: dict[str, float] = {}
    for each in transitions:
        unseen[each.task] = max(unseen.get(each.task, 0.0), each.unseen_seconds)
        if each.state in _BEGUN:
            begun.setdefault(each.task, each.time)
        if each.state == "running":
            started.setdefault(each.task, each)
            if each.desired != "running":
                told_to_stop.setdefault(each.task, each.time)
        elif each.task in started:
            finished.setdefault(each.task, each)
    lives = []
    for task, first in started.items():
        end = finished.get(task)
        has_failed = end is not None and end.state in _ENDED_BY_ITSELF and task not in told_to_stop
        told = told_to_stop.get(task, math.inf)
        near = max(NEAR_SECONDS, unseen[task])
        until = end.time if end else math.inf
        lives.append(TaskLifetime(first.slot, first.time, until, has_failed, told, task, near, begun[task]))
    return tuple(lives)
