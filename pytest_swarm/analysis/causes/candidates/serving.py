"""The faults that need no start and no stop. Pure."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator
from functools import partial

from pytest_swarm.analysis.causes.advice import VAGUE_CAUSES, Cause
from pytest_swarm.analysis.causes.candidates.candidate import Basis, Candidate
from pytest_swarm.analysis.causes.circumstances import MAX_STARTUP_SECONDS, STALE_SECONDS, Circumstances, Loss
from pytest_swarm.analysis.causes.symptoms import Symptom, symptoms_of
from pytest_swarm.analysis.causes.traffic import MIN_KEEP_ALIVE_SECONDS
from pytest_swarm.analysis.causes.version_skew import is_migration
from pytest_swarm.analysis.phases import Operation, operations_in
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import TRUNCATED

_RACE_SECONDS = 0.2
_SHOWN_BY_THE_RESPONSE = {
    *(Cause.SESSION_UNKNOWN, Cause.SESSION_GONE, Cause.LOGIN_ASKED),
    *(Cause.FILE_UNKNOWN, Cause.ASSETS_NOT_READY),
}


def injected_faults(run: Circumstances) -> Iterator[Candidate]:
    for operation in operations_in(run.ledger.phases):
        if operation.is_fault or operation.killed:
            cause = _cause_of_fault(operation, run)
            yield Candidate(cause, ~Symptom.REJECTION, operation.started, operation.finished, basis=Basis.EXPERIMENT)
        if operation.killed and operation.stranded:
            # The node is back before the services that only it ran.
            yield Candidate(
                Cause.NODE_DIED,
                Symptom.FAILURE,
                operation.finished,
                operation.finished + MAX_STARTUP_SECONDS,
                basis=Basis.EXPERIMENT,
                refuted_by=[partial(_follows_a_recovery, operation)],
            )


def version_skew(run: Circumstances) -> Iterator[Candidate]:
    """The sweeps, or the hypotheses of `version_skew.py`, have named these causes."""
    for cause in dict.fromkeys(run.skew_causes.values()):
        if cause not in VAGUE_CAUSES:
            yield Candidate(
                cause,
                Symptom.FAILURE | Symptom.REJECTION if cause.skew else Symptom.FAILURE,
                basis=Basis.EXPERIMENT if cause in _SHOWN_BY_THE_RESPONSE else Basis.PATTERN,
                refuted_by=[partial(_has_another_pattern, cause)],
            )


def rejections(run: Circumstances) -> Iterator[Candidate]:
    yield Candidate(Cause.REJECTED, Symptom.REJECTION)


def migrations(run: Circumstances) -> Iterator[Candidate]:
    for migration in filter(is_migration, operations_in(run.ledger.phases)):
        yield Candidate(
            Cause.DURING_MIGRATION,
            Symptom.FAILURE,
            migration.started,
            migration.finished,
            refuted_by=[lambda loss: not loss.is_migrating, lambda loss: loss.skew_cause is Cause.OWN_FAILURE],
        )


def migration_at_start(run: Circumstances) -> Iterator[Candidate]:
    """An application that migrates as it starts has done so by the time its first new task serves."""
    new = [task for task in run.tasks if task.since >= run.change_started]
    if not (run.migrates_at_start and new):
        return
    began = min(task.since - task.near for task in new)
    ended = min(_ready_at(task, run) + task.near for task in new)
    yield Candidate(
        Cause.DURING_MIGRATION,
        Symptom.ERROR | Symptom.TIMEOUT,
        began,
        ended,
        refuted_by=[_was_not_at_a_serving_old_task, partial(_also_fails_outside, began, ended)],
    )


def idle_timeout(run: Circumstances) -> Iterator[Candidate]:
    if not run.facts.is_proxied:
        refuted_by = [_is_no_race, lambda loss: loss.met_a_stop]
        yield Candidate(Cause.IDLE_TIMEOUT, Symptom.CUT, basis=Basis.PATTERN, refuted_by=refuted_by)


def full_backlog(run: Circumstances) -> Iterator[Candidate]:
    """A task that is not listening refuses at once, so only a listening one lets a connection attempt time out."""
    if not run.facts.is_proxied:
        yield Candidate(Cause.BACKLOG_FULL, Symptom.UNREACHABLE, refuted_by=[_may_be_at_a_stopped_task])


def hanging_routes(run: Circumstances) -> Iterator[Candidate]:
    yield Candidate(
        Cause.HANGS,
        Symptom.TIMEOUT,
        refuted_by=[_may_not_have_arrived, lambda loss: bool(loss.known_tasks) and loss.met_a_stop],
        unproven_by=[_is_served_later],
    )


def _ready_at(task: TaskLifetime, run: Circumstances) -> float:
    """Return when a task had finished its start. It may count as running before it listens."""
    if run.has_healthcheck(task) or run.facts.awaits_listening:
        return task.started
    return min(run.traffic.first_successes.get(task.task, math.inf), task.started + MAX_STARTUP_SECONDS)


def _was_not_at_a_serving_old_task(loss: Loss) -> bool:
    """A task that starts or stops has its own reasons to fail."""
    old = [task for task in loss.possible_tasks if task.started < loss.run.change_started]
    return all(task.stop_requested <= loss.began or task.finished <= loss.ended for task in old)


def _also_fails_outside(began: float, ended: float, loss: Loss) -> bool:
    """Whether the loss is one of a series that is not confined to this period."""
    if loss.skew_cause is not Cause.OWN_FAILURE:
        return False
    first, last = loss.run.traffic.error_spans.get(loss.route, (began, ended))
    return first < began or ended < last


def _cause_of_fault(fault: Operation, run: Circumstances) -> Cause:
    if fault.killed:
        return Cause.NODE_DIED
    has_crash = any(task.has_failed and fault.started <= task.finished for task in run.tasks)
    return Cause.TASK_KILLED if fault.replacements and has_crash else Cause.FAULT


def _follows_a_recovery(fault: Operation, loss: Loss) -> bool:
    successes = loss.run.traffic.success_times.get(loss.route, ())
    return bisect_left(successes, fault.finished) < bisect_left(successes, loss.began)


def _has_another_pattern(cause: Cause, loss: Loss) -> bool:
    return loss.skew_cause is not cause


def _is_no_race(loss: Loss) -> bool:
    """In a race, the connection closes at once, after about the longest pause that any connection had."""
    is_closed = loss.was_cut and loss.entry.request_class != TRUNCATED and loss.record.seconds < _RACE_SECONDS
    if not is_closed:
        return True
    pause = loss.run.traffic.pauses.get(loss.record.request_id, 0.0)
    return pause + _RACE_SECONDS < max(MIN_KEEP_ALIVE_SECONDS, loss.run.traffic.longest_survived_pause)


def _may_be_at_a_stopped_task(loss: Loss) -> bool:
    tasks = loss.known_tasks or [
        task for task in loss.run.tasks if task.started - task.near <= loss.began <= task.finished + STALE_SECONDS
    ]
    service_ends = [min(task.stop_requested + task.near, task.finished - task.near) for task in tasks]
    return loss.began >= min(service_ends, default=-math.inf)


def _may_not_have_arrived(loss: Loss) -> bool:
    may_be_unreachable = Symptom.UNREACHABLE in symptoms_of(loss) and not loss.known_tasks
    return may_be_unreachable and loss.run.never_finds_new_tasks and loss.follows_an_exit


def _is_served_later(loss: Loss) -> bool:
    """A task that is only starting serves the route later, as does the successor of one that has stopped."""
    exits = loss.exits_in_flight
    if loss.run.may_keep_addresses:
        exits = [task for task in loss.run.tasks if task.finished < math.inf]
    since = min(loss.ended, max((task.finished for task in exits), default=math.inf))
    return loss.next_success(since) < math.inf
