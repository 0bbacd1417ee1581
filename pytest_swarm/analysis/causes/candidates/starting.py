"""The fault of a start: a task gets requests before it can serve them. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterator
from functools import partial

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.candidates.candidate import Candidate, Condition
from pytest_swarm.analysis.causes.circumstances import EXIT_LAG_SECONDS, MAX_STARTUP_SECONDS, Circumstances, Loss
from pytest_swarm.analysis.causes.symptoms import Symptom, symptoms_of
from pytest_swarm.analysis.task_lifetimes import TaskLifetime

_TAKEOVER_SECONDS = 3.0  # until a proxy with current routes has sent a new task its first request
_FIRST_CHECK_SECONDS = 2.0  # a proxy may check a task before it sends requests there
_OF_A_CLOSED_PORT = Symptom.REFUSED | Symptom.NO_UPSTREAM | Symptom.CUT
_OF_AN_OPEN_PORT = Symptom.ERROR | Symptom.TIMEOUT


def early_traffic(run: Circumstances) -> Iterator[Candidate]:
    for task in run.tasks:
        if task.started < run.untouched_until and task.task not in run.traffic.failing_before:
            continue
        early = Candidate(
            Cause.NOT_READY,
            _OF_A_CLOSED_PORT | _OF_AN_OPEN_PORT,
            since=task.started - task.near,
            task=task,
            refuted_by=[
                partial(_had_served_the_route, task),
                partial(_is_of_another_outage, task),
                partial(_was_not_routed_to, task),
                partial(_fails_like_tasks_in_service, task),
            ],
            doubted_by=[partial(_began_at_another_time, task), lambda loss: loss.gap is not None],
        )
        unproven_by: list[Condition] = [_is_never_served, partial(_may_be_of_the_request, task)]
        if run.has_healthcheck(task):
            yield dataclasses.replace(
                early,
                cause=Cause.HEALTHY_TOO_EARLY,
                doubted_by=[*early.doubted_by, _may_be_at_another_task],
                unproven_by=[*unproven_by, _may_be_of_a_stop, partial(_is_a_stray_error, task)],
            )
        else:
            yield dataclasses.replace(early, cause=Cause.NOT_LISTENING, refuted_by=[_was_accepted, *early.refuted_by])
            yield dataclasses.replace(early, unproven_by=[*unproven_by, lambda loss: not _was_accepted(loss)])


def _was_accepted(loss: Loss) -> bool:
    symptoms = symptoms_of(loss)
    return bool(symptoms & _OF_AN_OPEN_PORT) and Symptom.REFUSED not in symptoms


def _had_served_the_route(task: TaskLifetime, loss: Loss) -> bool:
    return loss.run.served_since.get((task, loss.route), math.inf) <= loss.began


def _is_of_another_outage(task: TaskLifetime, loss: Loss) -> bool:
    """The outage began too long after the start, or before any task had changed."""
    since = loss.outage.since
    if since > task.started + MAX_STARTUP_SECONDS or loss.began > task.finished:
        return True
    if loss.known_tasks or loss.gap:
        return False
    follows_the_change = since > max(loss.run.change_ended, task.started + _TAKEOVER_SECONDS)
    if follows_the_change and (_was_accepted(loss) or loss.was_cut):
        return True
    return loss.outage.first_failure < min(loss.run.changes, default=math.inf) - task.near


def _was_not_routed_to(task: TaskLifetime, loss: Loss) -> bool:
    """Nothing shows that the request went to the task, and a closed port would have failed it in another way."""
    symptoms = symptoms_of(loss)
    if loss.known_tasks:
        return False
    if symptoms & (Symptom.REFUSED | _OF_AN_OPEN_PORT):
        return loss.run.never_finds_new_tasks
    # A proxy that has looked the task up, and found its port closed, has no upstream.
    refresh = loss.facts.routing.refresh_seconds
    was_looked_up = refresh > 0 and task.started + refresh + _FIRST_CHECK_SECONDS < loss.outage.until
    was_checked = was_looked_up and loss.run.may_keep_addresses and loss.run.reaches_new_tasks
    return not (symptoms == Symptom.NO_UPSTREAM and was_checked and not loss.facts.has_healthcheck)


def _fails_like_tasks_in_service(task: TaskLifetime, loss: Loss) -> bool:
    """Return whether the errors' pattern is not that of a warm-up, and the tasks' own histories agree with that."""
    if loss.skew_cause is None:
        return False
    run = loss.run
    if loss.known_tasks:
        return run.has_errors_in_service or loss.began >= run.traffic.first_successes.get(task.task, -math.inf)
    since = loss.outage.since
    serving = [other for other in run.tasks if other.may_serve_at(since) and not other.has_left_by(since)]
    first_start = min((other.started for other in serving), default=-math.inf)
    return loss.skew_cause is not Cause.OWN_FAILURE or since > first_start + _TAKEOVER_SECONDS


def _began_at_another_time(task: TaskLifetime, loss: Loss) -> bool:
    """The task would fail its first requests."""
    is_late = loss.outage.since > task.started + task.near + loss.facts.routing.refresh_seconds
    is_early = (
        loss.outage.first_failure < task.started - task.near or loss.outage.until < task.started - EXIT_LAG_SECONDS
    )
    return is_late or is_early


def _may_be_at_another_task(loss: Loss) -> bool:
    """A passed healthcheck is evidence for its task."""
    return not loss.known_tasks


def _is_never_served(loss: Loss) -> bool:
    """A task that is only unready serves the route later."""
    if loss.began < loss.run.last_served_by_new_task.get(loss.route, -math.inf):
        return False
    return loss.next_success(loss.outage.until) == math.inf


def _may_be_of_the_request(task: TaskLifetime, loss: Loss) -> bool:
    """An exception shows an unready task only if that is known to have served nothing yet.

    A new version's first exceptions are often about what the old one has left: an open page, or a cached value.
    """
    has_served = loss.run.traffic.first_successes.get(task.task, math.inf) < loss.began
    return bool(loss.logging_tasks) and (has_served or not loss.known_tasks)


def _is_a_stray_error(task: TaskLifetime, loss: Loss) -> bool:
    """A task that is unready for this long fails more than one request."""
    is_alone = loss.outage.since == loss.outage.until
    is_late = loss.began > task.started + _TAKEOVER_SECONDS
    return is_alone and is_late and _was_accepted(loss) and not loss.known_tasks


def _may_be_of_a_stop(loss: Loss) -> bool:
    """A draining task has closed its listener, and one that exits may leave its requests hanging."""
    if loss.known_tasks:
        return False
    symptoms = symptoms_of(loss)
    if Symptom.TIMEOUT in symptoms:
        return bool(loss.exits_in_flight)
    outage = loss.outage
    is_in_a_drain = any(task.signalled <= outage.since and outage.until <= task.finished for task in loss.run.tasks)
    return Symptom.REFUSED in symptoms and is_in_a_drain
