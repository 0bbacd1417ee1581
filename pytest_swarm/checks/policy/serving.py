"""Counts the tasks that served a service over time. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.policy import ServingCount
from pytest_swarm.checks.policy.tasks import TaskLife


def serving_counts(
    tasks: Iterable[TaskLife], began: float, *, joined: Mapping[str, float], left: Mapping[str, float]
) -> list[ServingCount]:
    """Return the number of serving tasks at `began`, and each later change of it.

    A task serves from when it runs until it is withdrawn, exits, or its node is killed. Changes that one poll has
    shown together count as simultaneous. `joined` and `left` have earlier times for those that no poll has dated.
    """
    changes = Counter({began: 0})
    for task in tasks:
        if task.has_served:
            since = max(joined.get(task.id, task.running.latest), began)
            until = min(left.get(task.id, task.left.latest), task.killed)
            changes[since] += 1
            changes[max(until, since)] -= 1
    counts: list[ServingCount] = []
    serving = 0
    for time in sorted(changes):
        serving += changes[time]
        if time < math.inf and (not counts or counts[-1].tasks != serving):
            counts.append(ServingCount(time, serving))
    return counts


def outages_in(counts: Sequence[ServingCount]) -> Iterator[tuple[float, float]]:
    """Yield the start and the end of each period without a serving task."""
    for number, count in enumerate(counts):
        if count.tasks == 0:
            yield count.since, counts[number + 1].since if number + 1 < len(counts) else math.inf
