"""The faults of a stop: a task drops or fails the requests that it still has. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterator
from functools import partial

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.candidates.candidate import Candidate, Condition
from pytest_swarm.analysis.causes.circumstances import Circumstances, Loss
from pytest_swarm.analysis.causes.keep_alive_race import was_cut_on_reuse
from pytest_swarm.analysis.causes.proxies import HAPROXY
from pytest_swarm.analysis.causes.symptoms import Symptom, symptoms_of
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, SIGNAL_SECONDS, TaskLifetime


def stops(run: Circumstances) -> Iterator[Candidate]:
    for task in run.tasks:
        for stop in _faults_of_stop(task):
            if task.drain_timed_out and stop.cause is not Cause.ERRORS_WHILE_STOPPING:
                yield dataclasses.replace(stop, cause=Cause.DRAIN_TIMEOUT)
            elif task.drain.is_incomplete:
                yield from _split_by_connection(stop, partial(_was_left_open, task))
            else:
                yield stop


def _split_by_connection(stop: Candidate, was_left_open: Condition) -> Iterator[Candidate]:
    """The losses on connections that `swarmd` stopped waiting for are its own, however they look."""
    yield dataclasses.replace(stop, refuted_by=[*stop.refuted_by, was_left_open])
    refuted_by = [*stop.refuted_by, lambda loss: not was_left_open(loss)]
    yield dataclasses.replace(stop, cause=Cause.DRAIN_INCOMPLETE, refuted_by=refuted_by)


def _faults_of_stop(task: TaskLifetime) -> Iterator[Candidate]:
    stop = Candidate(Cause.STOPPED_BUSY, Symptom.CUT, task.left_service - task.near, task.finished + NEAR_SECONDS, task)
    yield dataclasses.replace(
        stop,
        refuted_by=[partial(_is_no_cut, task), _was_idle, partial(_is_proxys_race, task)],
        doubted_by=[partial(_was_routed_late, task)],
        unproven_by=[_is_in_a_series],
    )
    yield dataclasses.replace(stop, cause=Cause.CLOSED_IDLE, refuted_by=[partial(_is_no_race, task)])
    # A task's network may go before its connections are closed.
    yield dataclasses.replace(stop, symptoms=Symptom.TIMEOUT, refuted_by=[partial(_was_not_left_hanging, task)])
    yield dataclasses.replace(
        stop,
        cause=Cause.ERRORS_WHILE_STOPPING,
        symptoms=Symptom.ERROR,
        refuted_by=[partial(_is_error_in_service, task)],
        unproven_by=[lambda loss: Symptom.CUT in symptoms_of(loss)],
    )


def _was_left_open(task: TaskLifetime, loss: Loss) -> bool:
    """Whether the request may have failed with a connection that the task had at its withdrawal."""
    if symptoms_of(loss) == Symptom.ERROR:
        # An application turns its failed call into an error of its own, and need not log why.
        is_called_by_application = loss.facts.is_proxied and not loss.facts.proxy
        return is_called_by_application and loss.is_server_error and not (loss.was_received or loss.logging_tasks)
    is_new = loss.record.reused is False or loss.record.nth_on_connection == 1
    return loss.facts.is_proxied or not is_new or loss.began < task.left_service


def _is_no_cut(task: TaskLifetime, loss: Loss) -> bool:
    """Unless the client or a log shows a cut or its task, the request must have ended with the task."""
    if loss.skew_cause is not None:
        return True
    if loss.known_tasks or symptoms_of(loss) == Symptom.CUT:
        return False
    was_never_received = loss.is_from_proxy and loss.is_logged and not loss.was_received
    return was_never_received or abs(loss.ended - task.finished) > task.near


def _is_in_a_series(loss: Loss) -> bool:
    """An exit cuts only what is in flight, so a longer series of gateway errors may have another reason."""
    if loss.was_cut or symptoms_of(loss) == Symptom.CUT or loss.ended_with_task or loss.entry.task_ids:
        return False
    return loss.outage.until - loss.outage.since > loss.record.seconds + NEAR_SECONDS


def _is_no_race(task: TaskLifetime, loss: Loss) -> bool:
    return not _is_proxys_race(task, loss) and (_is_no_cut(task, loss) or not _was_idle(loss))


def _was_idle(loss: Loss) -> bool:
    """Whether the client's kernel or the service's log shows that the service never read the request."""
    if loss.record.is_unacknowledged and was_cut_on_reuse(loss.record):
        return True
    return bool(loss.record.reused) and loss.is_logged and not (loss.was_received or loss.is_from_proxy)


def _is_proxys_race(task: TaskLifetime, loss: Loss) -> bool:
    """Whether a stopping task closed a connection that the proxy had kept, and did not cut a request by its exit."""
    # HAProxy logs nothing if it reused a connection: it closes the client's, so that the client retries.
    is_cut = loss.failure is Failure.CUT or (loss.facts.proxy is HAPROXY and was_cut_on_reuse(loss.record))
    # A virtual IP leads no new connection to a withdrawn task.
    was_kept = not loss.run.may_keep_addresses and loss.was_sent_after_withdrawal(task) and task.signalled <= loss.ended
    was_unread = not loss.was_received if loss.is_logged else loss.ended < task.finished - task.near
    return bool(loss.facts.proxy) and is_cut and was_kept and was_unread and loss.failed_at_once


def _was_routed_late(task: TaskLifetime, loss: Loss) -> bool:
    return loss.run.may_keep_addresses and loss.was_sent_after_withdrawal(task)


def _was_not_left_hanging(task: TaskLifetime, loss: Loss) -> bool:
    """Only the requests from before its signal time out then."""
    if loss.known_tasks:
        return False
    return task not in loss.exits_in_flight or abs(loss.outage.until - task.left_service) > SIGNAL_SECONDS


def _is_error_in_service(task: TaskLifetime, loss: Loss) -> bool:
    """The task served the route again, or such errors did not end with it."""
    if loss.skew_cause is not None or loss.ended < loss.run.served_until.get((task, loss.route), -math.inf):
        return True
    return not loss.known_tasks and abs(loss.outage.last_failure - task.finished) > task.near
