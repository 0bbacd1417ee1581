"""Derives when each task of a service ran from its observed state transitions. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.phases import Operation

NEAR_SECONDS = 1.0
"""The usual timing tolerance: tasks are polled five times a second, and a client notices an exit a little later."""
SIGNAL_SECONDS = 2.0
"""Docker signals a task this long after its withdrawal."""
DEFAULT_DRAIN_SECONDS = 60
"""How long `swarmd` keeps an old task for its open connections."""
DEFAULT_STOP_SIGNAL = "SIGTERM"
KILLED_EXIT_CODE = 137  # 128 + SIGKILL


@dataclasses.dataclass(frozen=True)
class Drain:
    """How many of a task's connections `swarmd` told to close, and how many it stopped waiting for."""

    announced: int = 0
    busy: int = 0
    idle: int = 0

    @property
    def is_incomplete(self) -> bool:
        return bool(self.busy or self.idle)


@dataclasses.dataclass(frozen=True)
class Transition:
    """A task was observed in a new state. An unfinished task that is no longer listed has the state "removed"."""

    time: float
    task: str
    slot: int
    node: str
    state: str
    desired: str
    unseen_seconds: float = 0.0
    """The time since the previous poll: the transition may have happened that long before `time`."""
    version: str = dataclasses.field(default="", compare=False)
    """The fingerprint of the task's specification."""
    created: float | None = dataclasses.field(default=None, compare=False)
    """When the task was created, by a manager's clock."""
    reported: float | None = dataclasses.field(default=None, compare=False)
    """When the task reached this state, by its node's clock."""
    drain_timed_out: bool = dataclasses.field(default=False, compare=False)
    """Whether the task still had open connections at the drain timeout of `swarmd`."""
    drain: Drain = dataclasses.field(default=Drain(), compare=False)


@dataclasses.dataclass(frozen=True)
class TaskLifetime:
    """When a task ran, in seconds since the epoch. `slot` is numbered as in the API, and `task` is the id."""

    slot: int
    started: float
    finished: float
    has_failed: bool = False
    """Whether the task exited while its desired state was running."""
    stop_requested: float = math.inf
    task: str = dataclasses.field(default="", compare=False)
    near: float = dataclasses.field(default=NEAR_SECONDS, compare=False)
    """How late these times may be. It is larger if a busy machine delayed the polls."""
    begun: float = dataclasses.field(default=math.inf, compare=False)
    """When the container started. With a healthcheck, that is before the task counts as running."""
    drain_timed_out: bool = dataclasses.field(default=False, compare=False)
    drain: Drain = dataclasses.field(default=Drain(), compare=False)

    @property
    def since(self) -> float:
        return min(self.begun, self.started)

    @property
    def left_service(self) -> float:
        return min(self.stop_requested, self.finished)

    @property
    def signalled(self) -> float:
        """The earliest time at which it may have got its stop signal."""
        return min(self.stop_requested + SIGNAL_SECONDS, self.finished) - self.near

    def has_left_by(self, moment: float) -> bool:
        return self.left_service <= moment + self.near

    def may_serve_at(self, moment: float) -> bool:
        return self.started - self.near <= moment <= self.finished


class Gap(NamedTuple):
    """No task was in service between the withdrawal of `last` and the start of the next one."""

    last: TaskLifetime
    until: float

    def covers(self, moment: float) -> bool:
        return self.last.has_left_by(moment) and moment <= self.until


def gaps_between(tasks: Sequence[TaskLifetime], *, stops_all_first: bool = False) -> list[Gap]:
    """Return the gaps of one service. `stops_all_first` says that its update policy leaves one."""
    gaps = []
    for last in tasks:
        left = last.left_service
        until = min((task.started for task in tasks if task.left_service > left), default=-math.inf)
        # One poll may see both changes. In a gradual update, they are one slot's start and the next slot's stop.
        is_replaced = any(task.slot == last.slot and task.started == left for task in tasks)
        if until > left or (until == left and stops_all_first and is_replaced):
            gaps.append(Gap(last, until))
    return gaps


def planned_gaps(gaps: Iterable[Gap], operations: Sequence[Operation]) -> list[Gap]:
    """Return the gaps that an update, a rollback or a drain has caused, and neither a crash nor an injected fault.

    Of the replicas that stopped together, the last to exit stands for all.
    """
    planned = {}
    for gap in sorted(gaps, key=lambda gap: gap.last.finished):
        left = gap.last.left_service
        active = [each for each in operations if each.started <= left <= each.finished + gap.last.near]
        if active and not gap.last.has_failed and not any(each.is_fault for each in active):
            planned[gap.until] = gap
    return list(planned.values())


def lifetimes_of(transitions: Iterable[Transition]) -> tuple[TaskLifetime, ...]:
    """Return the lifetime of each task that reached the state running, in the order in which they did."""
    observed = list(transitions)
    histories = defaultdict(list)
    for transition in observed:
        histories[transition.task].append(transition)
    ran = dict.fromkeys(transition.task for transition in observed if transition.state == "running")
    return tuple(_lifetime(histories[task]) for task in ran)


def _lifetime(history: list[Transition]) -> TaskLifetime:
    running = [transition for transition in history if transition.state == "running"]
    end = next(
        (transition for transition in history[history.index(running[0]) :] if transition.state != "running"), None
    )
    stop_requested = next((transition.time for transition in running if transition.desired != "running"), math.inf)
    return TaskLifetime(
        slot=running[0].slot,
        started=running[0].time,
        finished=end.time if end else math.inf,
        has_failed=end is not None and end.state in ("failed", "complete") and stop_requested == math.inf,
        stop_requested=stop_requested,
        task=running[0].task,
        near=max(NEAR_SECONDS, *(transition.unseen_seconds for transition in history)),
        begun=next(transition.time for transition in history if transition.state in ("starting", "running")),
        drain_timed_out=history[-1].drain_timed_out,
        drain=history[-1].drain,
    )
