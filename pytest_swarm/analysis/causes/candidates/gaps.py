"""The faults in which a service lacks a task. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator
from functools import partial

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.candidates.candidate import Basis, Candidate, is_of_a_version
from pytest_swarm.analysis.causes.circumstances import MAX_STARTUP_SECONDS, Circumstances, Loss
from pytest_swarm.analysis.causes.symptoms import Symptom, symptoms_of
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, SIGNAL_SECONDS, Gap, TaskLifetime

_CRASH_LAG_SECONDS = 3.0  # clients notice a crash at once, managers only when the node reports it


def crashes(run: Circumstances) -> Iterator[Candidate]:
    for task in run.tasks:
        if task.has_failed:
            since = task.finished - _CRASH_LAG_SECONDS
            until = task.finished + NEAR_SECONDS
            cause = _cause_of_crash(run, task)
            yield Candidate(cause, Symptom.FAILURE, since, until, basis=Basis.OBSERVATION, refuted_by=[is_of_a_version])


def gaps(run: Circumstances) -> Iterator[Candidate]:
    """No task was in service. The outage goes on until a replacement listens, and the caller has found it."""
    for gap in run.gaps:
        cause = _cause_of_gap(run, gap.last)
        symptoms = _symptoms_without_a_task(run)
        since = gap.last.left_service - gap.last.near
        yield Candidate(cause, symptoms, since, gap.until, basis=Basis.OBSERVATION, refuted_by=[_was_cut_by_the_exit])
        yield Candidate(
            cause,
            symptoms,
            since=gap.until,
            # The errors of an application's dependency would look like a pattern of its versions.
            basis=Basis.TIMING if run.facts.is_measured else Basis.OBSERVATION,
            refuted_by=[partial(_follows_the_outage, gap), partial(_shows_a_second_fault, gap)],
        )


def no_task_left(run: Circumstances) -> Iterator[Candidate]:
    last = max(run.tasks, key=lambda task: task.left_service, default=None)
    if last is None:
        return
    cause = Cause.NO_TASK_LEFT
    if last.has_failed:
        cause = _cause_of_crash(run, last)
    elif run.facts.is_removed and run.facts.is_proxied:
        cause = Cause.PROXY
    since = last.left_service - last.near
    symptoms = _symptoms_without_a_task(run)
    yield Candidate(cause, symptoms, since, basis=Basis.OBSERVATION, refuted_by=[_was_cut_by_the_exit])


def refusing_proxy(run: Circumstances) -> Iterator[Candidate]:
    if _is_in_front(run):
        yield Candidate(
            Cause.PROXY_DOWN,
            Symptom.REFUSED,
            refuted_by=[lambda loss: loss.was_cut, lambda loss: bool(loss.starting_tasks)],
        )


def _is_in_front(run: Circumstances) -> bool:
    """The load goes through this service to the measured one."""
    return run.facts.is_entrance and not run.facts.is_measured


def _cause_of_crash(run: Circumstances, task: TaskLifetime) -> Cause:
    return Cause.TASK_KILLED if task.task in run.facts.killed_tasks else Cause.OWN_FAILURE


def _cause_of_gap(run: Circumstances, last: TaskLifetime) -> Cause:
    if last.has_failed:
        return _cause_of_crash(run, last)
    if _is_in_front(run):
        return Cause.PROXY_DOWN
    return Cause.ONE_REPLICA if run.facts.replicas == 1 else Cause.ALL_REPLICAS


def _symptoms_without_a_task(run: Circumstances) -> Symptom:
    """A caller turns them into its own errors. No graceful stop keeps the connections to a single instance."""
    if not run.facts.is_proxied:
        return Symptom.NOT_CONNECTED
    return Symptom.FAILURE if run.facts.harm_of_second_task else Symptom.FAILURE & ~Symptom.CUT


def _was_cut_by_the_exit(loss: Loss) -> bool:
    return loss.waited_until_an_exit and Symptom.CUT in symptoms_of(loss) and not loss.facts.harm_of_second_task


def _follows_the_outage(gap: Gap, loss: Loss) -> bool:
    """A start may take any time, so the outage must only have begun by then."""
    if loss.outage.since > gap.until + MAX_STARTUP_SECONDS:
        return True
    if symptoms_of(loss) & Symptom.NOT_CONNECTED:
        return loss.gap != gap and not _is_another_replica_starting(gap, loss)
    return loss.gap != gap or loss.outage.since > gap.until


def _is_another_replica_starting(gap: Gap, loss: Loss) -> bool:
    """The fix of a gap includes a missing healthcheck."""
    is_starting = bool(loss.starting_tasks) and loss.began <= gap.until + MAX_STARTUP_SECONDS
    return is_starting and not loss.facts.has_healthcheck


def _shows_a_second_fault(gap: Gap, loss: Loss) -> bool:
    """The request would also have been lost if the new task had started first."""
    if loss.began <= gap.until + SIGNAL_SECONDS:
        return False
    if loss.facts.is_proxied and loss.next_success(loss.began) == math.inf and not loss.run.reaches_new_tasks:
        return True
    if any(task.has_left_by(gap.until) for task in loss.known_tasks):
        return loss.facts.is_proxied
    has_reached_new_task = bool(loss.known_tasks) or not loss.facts.is_proxied
    return has_reached_new_task and loss.facts.has_healthcheck
