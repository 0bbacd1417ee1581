"""Finds the requests that were lost in the outage that a violation began. Pure.

An outage ends a decline: tasks left the service, and none joined it. It goes to the first violation that stopped one of
those tasks, however much later the last one left.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from msgspec import structs

from pytest_swarm.analysis.audits.policy import PolicyViolation, ServicePolicy, ServingCount
from pytest_swarm.analysis.causes.advice import START_CAUSES, STOP_CAUSES, VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.causes.traffic import Traffic, sent_at
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS
from pytest_swarm.checks.policy.history import History
from pytest_swarm.checks.policy.moments import BLIND_SECONDS
from pytest_swarm.checks.policy.serving import outages_in

_LOST_ANYWAY = VERSION_SKEW_CAUSES | STOP_CAUSES | START_CAUSES | {Cause.FAILS_ANYWAY}
"""The causes that would have lost their requests in a correct update too."""


class _Drop(NamedTuple):
    """The number of serving tasks fell between these two times."""

    earliest: float
    latest: float


def losses_of_violations(
    policy: ServicePolicy, causes: Sequence[LossCause], history: History, ledger: Ledger, taken: Collection[str] = ()
) -> tuple[ServicePolicy, list[str]]:
    """Return the policy with each violation's number of losses, and their ids. Other services have those `taken`."""
    violations = list(policy.violations)
    stopping = [number for number, violation in enumerate(violations) if violation.stops_task]
    avoidable = [entry for cause in causes if cause.cause not in _LOST_ANYWAY for entry in cause.losses]
    sent = {entry.record.request_id: sent_at(entry) for entry in avoidable if entry.record.request_id not in taken}
    requests: list[str] = []
    for since, until in outages_in(policy.serving) if stopping else ():
        drops = _decline(policy.serving, since, history)
        culprit = next((number for number in stopping if _is_among(violations[number], drops)), None)
        if culprit is None:
            continue
        onset = _onset(drops[0], ledger)
        lost = [request for request, time in sent.items() if onset - NEAR_SECONDS <= time <= until + NEAR_SECONDS]
        violations[culprit] = structs.replace(violations[culprit], lost=violations[culprit].lost + len(lost))
        for request in lost:
            del sent[request]
        requests += lost
    return structs.replace(policy, violations=tuple(violations)), requests


def _decline(counts: Sequence[ServingCount], outage: float, history: History) -> list[_Drop]:
    """Return the drops since a task last joined the service, from the outage's own backwards."""
    earlier = [count for count in counts if count.since <= outage]
    drops = []
    while len(earlier) > 1 and earlier[-1].tasks < earlier[-2].tasks:
        drops.append(_drop_at(earlier.pop().since, history))
    return drops


def _drop_at(time: float, history: History) -> _Drop:
    """A drop in a period without polls is dated to the period's start, but its violation to the next poll."""
    blind = (each for each in history.transitions if each.unseen_seconds > BLIND_SECONDS)
    polls = (each.time for each in blind if each.time - each.unseen_seconds <= time < each.time)
    return _Drop(time, max(polls, default=time))


def _is_among(violation: PolicyViolation, drops: Collection[_Drop]) -> bool:
    return any(drop.earliest - BLIND_SECONDS <= violation.time <= drop.latest + BLIND_SECONDS for drop in drops)


def _onset(last: _Drop, ledger: Ledger) -> float:
    """Return when an outage began. While no manager responded, a successful request shows that it had not yet."""
    successes = map(sent_at, Traffic(ledger).successes)
    return max((time for time in successes if last.earliest < time <= last.latest), default=last.earliest)
