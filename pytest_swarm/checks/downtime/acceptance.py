"""Applies the budget key `downtime`: sets apart the requests that an accepted restart has lost. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.downtime import DowntimeAudit, ServiceDowntime
from pytest_swarm.analysis.causes.advice import DOWN_CAUSES
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.downtime import Period
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.checks.downtime.restarts import ServiceRestart

_MIN_WAIT_SECONDS = 2.0  # a shorter wait is the delay of the observations


class CheckedStart(NamedTuple):
    """When a task with a healthcheck was first seen listening, and that healthcheck's settings in seconds."""

    listened: float
    interval: float
    start_period: float = 0.0
    start_interval: float = 0.0

    def wait_of(self, task: TaskLifetime) -> tuple[float, float]:
        """Return how long the task waited for its next check, and the interval that applied; or zeros."""
        interval = self.start_interval if task.started - task.since < self.start_period else self.interval
        # Before the last interval, a check had failed: the task was not ready yet.
        seconds = min(task.started - self.listened, interval)
        return (round(seconds, 1), interval) if seconds >= _MIN_WAIT_SECONDS else (0.0, 0.0)


class Acceptance(NamedTuple):
    """The downtime's audit, and the remaining ledger and causes, which the budget's other keys judge."""

    audit: DowntimeAudit | None
    ledger: Ledger
    causes: tuple[LossCause, ...]


def accept_downtime(
    ledger: Ledger,
    causes: Sequence[LossCause],
    restarts: Sequence[ServiceRestart],
    limits: Mapping[str, float],
    *,
    starts: Mapping[str, CheckedStart],
    off_path: Collection[str] = (),
) -> Acceptance:
    """Judge each restart by its service's limit. `starts` is by task id; `off_path` services get no requests."""
    within = [restart for restart in restarts if _seconds(restart) <= limits.get(restart.facts.name, -math.inf)]
    names = {restart.facts.full_name for restart in within}
    accepted = [restart for restart in within if restart.hides <= names]
    downtimes = [_downtime(restart, restart in accepted, starts, off_path) for restart in restarts]
    audit = DowntimeAudit(restarts=tuple(downtimes), limited=tuple(limits)) if restarts or limits else None
    if not accepted:
        return Acceptance(audit, ledger, tuple(causes))
    requests = {entry.record.request_id for restart in accepted for entry in restart.losses}
    rest = ledger.without_downtime(requests, list(map(_period, accepted)))
    return Acceptance(audit, rest, tuple(remaining_causes(causes, requests, names)))


def _seconds(restart: ServiceRestart) -> float:
    return math.ceil(round(10 * (restart.finished - restart.started), 3)) / 10


def _downtime(
    restart: ServiceRestart, is_accepted: bool, starts: Mapping[str, CheckedStart], off_path: Collection[str]
) -> ServiceDowntime:
    start = starts.get(restart.new_task.task)
    waited, interval = start.wait_of(restart.new_task) if start else (0.0, 0.0)
    return ServiceDowntime(
        service=restart.facts.name,
        full_name=restart.facts.full_name,
        started=restart.started,
        seconds=_seconds(restart),
        lost=len(restart.losses),
        is_accepted=is_accepted,
        is_on_path=restart.facts.name not in off_path,
        healthcheck_seconds=waited,
        healthcheck_interval=interval,
    )


def _period(restart: ServiceRestart) -> Period:
    ends = [entry.record.finished for entry in restart.losses]
    # A poll sees the old task's exit late, and a lost request may wait for its timeout beyond the restart.
    return Period(restart.started - restart.new_task.near, max([restart.finished, *ends]))


def remaining_causes(
    causes: Sequence[LossCause], requests: Collection[str], names: Collection[str]
) -> Iterator[LossCause]:
    """Yield the causes without the accepted `requests`, and without the downtime of these services."""
    for finding in causes:
        losses = [entry for entry in finding.losses if entry.record.request_id not in requests]
        hidden = tuple(each for each in finding.hidden if not (each.cause in DOWN_CAUSES and each.full_name in names))
        if losses:
            yield dataclasses.replace(finding.with_losses(losses), hidden=hidden)
