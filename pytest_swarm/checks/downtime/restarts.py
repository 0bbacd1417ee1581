"""Finds the restarts that left a service without a task, each with the requests that it lost. Pure.

The task states identify a restart, and the diagnosis assigns losses to it. A failed request alone proves neither.
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.causes.advice import DOWN_CAUSES, START_CAUSES, STOP_CAUSES, VAGUE_CAUSES, Cause
from pytest_swarm.analysis.causes.causes import LossCause, ObservedService
from pytest_swarm.analysis.causes.circumstances import STALE_SECONDS, Circumstances, Loss
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.causes.traffic import Traffic, sent_at
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.log_errors import errors_in
from pytest_swarm.analysis.phases import operations_in
from pytest_swarm.analysis.task_lifetimes import Gap, TaskLifetime, planned_gaps
from pytest_swarm.checks.downtime.outage_logs import is_connection_error, unrelated_lines
from swarm_loadgen.ids import without_ids

_OF_A_RESTART = DOWN_CAUSES | STOP_CAUSES | START_CAUSES | {Cause.PROXY, Cause.MARKED_DOWN, Cause.STALE_ADDRESS}
"""The causes of losses in a restart: the old task stops, no task runs, the new one starts, and its callers find it."""
_LOG_LAG_SECONDS = 0.25
_Log = Sequence[tuple[float, str]]


@dataclasses.dataclass(frozen=True)
class ServiceRestart:
    """A period in which a service had no task, and the requests that it lost. Times are seconds since the epoch."""

    facts: ServiceFacts
    new_task: TaskLifetime
    started: float
    finished: float
    losses: Sequence[Entry] = ()
    hides: frozenset[str] = frozenset()
    """The full names of other services that had no task for some of these requests either."""


def find_restarts(
    ledger: Ledger, services: Sequence[ObservedService], causes: Sequence[LossCause]
) -> list[ServiceRestart]:
    """Return the restarts of these services in the order of their starts."""
    traffic = Traffic(ledger)
    operations = operations_in(ledger.phases)
    runs = [Circumstances(traffic, tasks, facts, {}) for tasks, facts in services]
    gaps = [(run, gap) for run in runs for gap in planned_gaps(run.gaps, operations)]
    logs = {facts.name: facts.log for _, facts in services}
    vague = [entry for finding in causes if finding.cause in VAGUE_CAUSES for entry in finding.losses]
    restarts = []
    # The latest restart before a loss is the first to claim it.
    for run, gap in sorted(gaps, key=lambda pair: -pair[1].until):
        log = logs.get(run.facts.caller, ())
        unexplained = (Loss(entry, run) for entry in vague)
        stale = [loss for loss in unexplained if _used_a_dead_connection(loss, gap, log)]
        claimed = {id(loss.entry) for loss in stale}
        vague = [entry for entry in vague if id(entry) not in claimed]
        findings = [finding for finding in causes if _is_of_restart(finding, run.facts)]
        blamed = [Loss(entry, run) for finding in findings for entry in finding.losses]
        losses = _until_recovery([loss for loss in blamed if loss.gap and loss.gap.until == gap.until], gap)
        losses = _without_other_errors([*losses, *stale], run, gap, log)
        others = [other for owner, other in gaps if owner is not run]
        restarts.append(_restart(run, gap, losses, findings, others))
    return sorted(restarts, key=lambda restart: restart.started)


def _is_of_restart(finding: LossCause, facts: ServiceFacts) -> bool:
    """Whether the cause, and every alternative that ties with it, is part of this service's restart."""
    explanations = (finding, *finding.alternatives)
    return all(each.cause in _OF_A_RESTART and each.full_name == facts.full_name for each in explanations)


def _until_recovery(losses: Sequence[Loss], gap: Gap) -> list[Loss]:
    """Return the losses, except for what a route lost after the gap if that route never recovered.

    A rare route may not be requested again, so its losses are kept until another affected route has recovered.
    """
    first_recovery = min((loss.next_success(gap.until) for loss in losses), default=math.inf)
    end = first_recovery if first_recovery < math.inf else gap.until
    return [loss for loss in losses if loss.began <= end or loss.next_success(gap.until) < math.inf]


def _used_a_dead_connection(loss: Loss, gap: Gap, log: _Log) -> bool:
    """Whether the request failed on a pooled connection from before the restart, even after others succeeded."""
    is_soon_after = gap.until <= loss.began <= gap.until + STALE_SECONDS
    if not (is_soon_after and loss.is_server_error and loss.next_success(loss.began) < math.inf):
        return False
    return any(is_connection_error(error, loss.facts.name) for error in _errors_during(loss, log))


def _errors_during(loss: Loss, log: _Log) -> Iterator[str]:
    return errors_in([text for time, text in log if loss.began <= time <= loss.ended + _LOG_LAG_SECONDS])


def _without_other_errors(losses: list[Loss], run: Circumstances, gap: Gap, log: _Log) -> list[Loss]:
    """Leave out the error responses during which the service's caller logged a new, unrelated exception."""
    if not (log and losses):
        return losses
    since = gap.last.left_service - gap.last.near
    until = max(loss.ended for loss in losses) + _LOG_LAG_SECONDS
    usual = set(map(without_ids, errors_in([text for time, text in log if time < run.untouched_until])))
    unrelated = list(unrelated_lines([line for line in log if since <= line[0] <= until], run.facts.name))

    def has_other_error(loss: Loss) -> bool:
        return loss.is_server_error and not usual.issuperset(map(without_ids, _errors_during(loss, unrelated)))

    return [loss for loss in losses if not has_other_error(loss)]


def _restart(
    run: Circumstances, gap: Gap, losses: Sequence[Loss], findings: Sequence[LossCause], others: Sequence[Gap]
) -> ServiceRestart:
    """Build the restart for one gap. `others` are the gaps of the other services."""
    entries = [loss.entry for loss in losses]
    # A withdrawn task still serves its open connections, so the downtime begins only with its exit or with a loss.
    first = min(gap.last.finished, gap.until, *map(sent_at, entries))
    # While another service is down, a loss does not show that this one still is.
    own = [sent for sent in map(sent_at, entries) if not any(other.covers(sent) for other in others)]
    return ServiceRestart(
        facts=run.facts,
        new_task=next(task for task in run.tasks if task.started == gap.until),
        started=max(first, gap.last.left_service),
        finished=max([gap.until, *own]),
        losses=entries,
        hides=frozenset(_hidden_services(findings)),
    )


def _hidden_services(findings: Sequence[LossCause]) -> Iterator[str]:
    for finding in findings:
        yield from (hidden.full_name for hidden in finding.hidden if hidden.cause in DOWN_CAUSES)
