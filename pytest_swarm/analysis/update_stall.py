"""How long an update stood still after it had lost its leader. Pure."""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, Transition, lifetimes_of


def stall_seconds(lost: float, elected: float, transitions: Sequence[Transition], ended: float) -> float:
    """Return the time from the fault until the new leader has stopped a task, or else until the last transition.

    A task's start is the application's time, so it counts only while there is no leader. `ended` is the update's end.
    """
    stopped = (task for task in lifetimes_of(transitions) if lost < task.stop_requested < math.inf)
    # The first polls after the election still show what the old leader has done.
    stops = (task.finished for task in stopped if task.finished > elected + NEAR_SECONDS)
    resumed = min([ended, *stops])
    moments = sorted(each.time for each in transitions if elected < each.time <= resumed)
    starts = list(_starts(transitions))
    waits = (
        until - since
        for since, until in itertools.pairwise([elected, *moments])
        if not any(begun < until <= started for begun, started in starts)
    )
    return elected - lost + sum(waits)


def _starts(transitions: Sequence[Transition]) -> Iterator[tuple[float, float]]:
    """Yield the period of each start. A task that is given up with its node stays in that state, and yields none."""
    for before, after in itertools.pairwise(sorted(transitions, key=lambda each: (each.task, each.time))):
        was_starting = (before.task, before.state, before.desired) == (after.task, "starting", "running")
        if was_starting and after.state != "starting":
            yield before.time, after.time
