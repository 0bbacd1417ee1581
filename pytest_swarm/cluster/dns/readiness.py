"""Finds when a service's name must not resolve to a task that has started, but is not ready. Pure.

`swarmd` returns such tasks only while no task serves. The tasks are polled, so a period contains only the time in which
one task was certainly not ready while another certainly served.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.dns.ledger import PROPAGATION_SECONDS, Life, Unready

_BEFORE_READINESS = frozenset({"new", "allocated", "pending", "assigned", "accepted", "preparing", "ready", "starting"})


class _Period(NamedTuple):
    since: float
    until: float


def unready_periods(
    lives: Sequence[Life], transitions: Sequence[Transition], operations: Sequence[Operation], polled: float
) -> Iterator[Unready]:
    """Yield the periods of the containers in `lives`. `polled` is the time of the last poll of the tasks."""
    by_task = defaultdict(list)
    for transition in transitions:
        by_task[transition.task].append(transition)
    serving = [(life, period) for life in lives if (period := _serving(life, by_task[life.task], polled))]
    for life in lives:
        ready = _earliest_readiness(by_task[life.task], polled)
        for other, period in serving:
            both = _Period(max(life.started, period.since), min(ready, period.until))
            if both.since < both.until and not _has_fault(both, operations):
                yield Unready(life.address, life.owner, other.owner, both.since, both.until)


def _earliest_readiness(transitions: Sequence[Transition], polled: float) -> float:
    """Docker adds a task's records just before it reports the task as running."""
    if not transitions or transitions[0].state not in _BEFORE_READINESS:
        return -math.inf
    later = (_earliest(each) for each in transitions if each.state not in _BEFORE_READINESS)
    return min(later, default=polled) - PROPAGATION_SECONDS


def _serving(life: Life, transitions: Sequence[Transition], polled: float) -> _Period | None:
    """Return when every node knew the task as serving."""
    for number, transition in enumerate(transitions):
        if (transition.state, transition.desired) == ("running", "running"):
            left = min(map(_earliest, transitions[number + 1 :]), default=polled)
            stopped = math.inf if life.stopped is None else life.stopped
            return _Period(transition.time + PROPAGATION_SECONDS, min(left - PROPAGATION_SECONDS, stopped))
    return None


def _earliest(transition: Transition) -> float:
    return transition.time - transition.unseen_seconds


def _has_fault(period: _Period, operations: Sequence[Operation]) -> bool:
    """During a fault, the nodes and the managers may disagree on which tasks serve."""
    return any(each.is_fault and each.started < period.until and period.since < each.finished for each in operations)
