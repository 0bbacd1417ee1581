"""The faults in how a proxy, or another caller, finds the tasks of a service. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator
from functools import partial

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.candidates.candidate import Basis, Candidate
from pytest_swarm.analysis.causes.circumstances import STALE_SECONDS, Circumstances, Loss
from pytest_swarm.analysis.causes.symptoms import Symptom, symptoms_of
from pytest_swarm.analysis.causes.upstream_errors import Failure
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, SIGNAL_SECONDS, Gap, TaskLifetime


def changed_port(run: Circumstances) -> Iterator[Candidate]:
    """A caller uses a port on which only the other version listens."""
    for task in run.tasks:
        if closed := run.ports_only_of_others(task):
            yield Candidate(
                Cause.PORT_CHANGED,
                Symptom.REFUSED | Symptom.NO_UPSTREAM,
                since=task.started - task.near,
                until=task.finished,
                task=task,
                basis=Basis.OBSERVATION,
                refuted_by=[partial(_used_another_port, closed)],
            )


def _used_another_port(ports: frozenset[int], loss: Loss) -> bool:
    return loss.port not in ports


def stale_addresses(run: Circumstances) -> Iterator[Candidate]:
    """The caller's kernel has unanswered connection attempts to a stopped task."""
    if not run.facts.is_proxied:
        return
    for address in run.facts.stale_addresses:
        until = address.until + NEAR_SECONDS
        if run.facts.proxy:
            yield Candidate(Cause.PROXY, Symptom.NOT_CONNECTED, address.since, until, refuted_by=[_is_at_running_task])
        else:
            # Refused attempts leave no trace, so the address counts as used until a later request succeeds.
            until = run.next_success(until)
            cause = _cause_at_unknown_caller(run)
            yield Candidate(
                cause, Symptom.FAILURE, address.since, until, basis=Basis.OBSERVATION, refuted_by=[_had_no_other_task]
            )


def lost_connections(run: Circumstances) -> Iterator[Candidate]:
    """All connections of the caller lead to tasks that have stopped."""
    if run.facts.is_proxied and run.facts.is_lost_to_caller and not run.facts.proxy:
        yield Candidate(
            _cause_at_unknown_caller(run),
            Symptom.FAILURE,
            since=min((task.finished - task.near for task in run.tasks), default=math.inf),
            basis=Basis.OBSERVATION,
            refuted_by=[_had_no_other_task, lambda loss: loss.next_success(loss.began) < math.inf],
        )


def stale_routes(run: Circumstances) -> Iterator[Candidate]:
    """A graceful server closes its listener long before it exits, so a withdrawn task is enough."""
    if not run.facts.is_proxied:
        return
    for task in run.tasks:
        yield Candidate(
            Cause.PROXY,
            Symptom.NO_RESPONSE,
            since=task.left_service - task.near,
            task=task,
            refuted_by=[partial(_has_current_routes, task), partial(_was_routed_in_time, task)],
            doubted_by=[
                partial(_follows_a_lookup, task),
                partial(_began_before_the_signal, task),
                _may_be_a_refusal,
                lambda loss: loss.gap is not None,
            ],
        )


def marked_down(run: Circumstances) -> Iterator[Candidate]:
    """A proxy that knows only stopped or starting tasks is right to mark them as failed."""
    yield Candidate(
        Cause.MARKED_DOWN,
        Symptom.NO_UPSTREAM,
        refuted_by=[lambda loss: loss.failure is not Failure.NO_UPSTREAM],
        unproven_by=[_may_know_no_healthy_task],
    )


def _cause_at_unknown_caller(run: Circumstances) -> Cause:
    is_proxy = run.facts.is_measured and any(run.facts.is_from_proxy(entry.record) for entry in run.ledger.losses)
    return Cause.PROXY if is_proxy else Cause.STALE_ADDRESS


def _is_at_running_task(loss: Loss) -> bool:
    return any(not task.has_left_by(loss.ended) for task in loss.known_tasks)


def _had_no_other_task(loss: Loss) -> bool:
    return loss.had_no_task


def _has_current_routes(task: TaskLifetime, loss: Loss) -> bool:
    if loss.account and loss.known_tasks:
        return False  # the caller logged the task's address
    run = loss.run
    if not (run.may_keep_addresses and run.facts.listens):
        return True
    return not run.never_finds_new_tasks and loss.outage.since > task.finished + STALE_SECONDS


def _was_routed_in_time(task: TaskLifetime, loss: Loss) -> bool:
    symptoms = symptoms_of(loss)
    if loss.was_cut:
        # A proxy that waits for stale upstreams soon has no connection left for its clients.
        return not (loss.run.never_finds_new_tasks and task.finished <= loss.began)
    if symptoms == Symptom.CUT and not loss.run.may_keep_addresses:
        return True
    was_connected = not symptoms & Symptom.NOT_CONNECTED
    may_be_in_flight = bool(symptoms & (Symptom.CUT | Symptom.TIMEOUT)) and bool(loss.exits_in_flight)
    return (was_connected or may_be_in_flight) and not loss.was_sent_after_withdrawal(task)


def _follows_a_lookup(task: TaskLifetime, loss: Loss) -> bool:
    """By its configuration, the proxy should have dropped the task by then, or even before the task's signal."""
    refresh = loss.facts.routing.refresh_seconds
    if loss.known_tasks or not refresh or loss.run.never_finds_new_tasks:
        return False
    return refresh < SIGNAL_SECONDS or loss.began > task.left_service + refresh + task.near


def _began_before_the_signal(task: TaskLifetime, loss: Loss) -> bool:
    return not loss.known_tasks and loss.outage.first_failure < task.signalled


def _may_be_a_refusal(loss: Loss) -> bool:
    """Without a healthcheck, new tasks refuse in the same way."""
    is_quick = loss.failed_at_once and Symptom.REFUSED in symptoms_of(loss)
    return is_quick and not loss.facts.has_healthcheck


def _may_know_no_healthy_task(loss: Loss) -> bool:
    run = loss.run
    withdrawn = [task for task in run.tasks if task.has_left_by(loss.ended)]
    if not (run.may_keep_addresses and withdrawn):
        return loss.gap is not None and not _outlasts_the_start(loss.gap, loss)
    return not (run.facts.has_healthcheck and all(_follows_a_lookup(task, loss) for task in withdrawn))


def _outlasts_the_start(gap: Gap, loss: Loss) -> bool:
    """The replacement listens, but the route never succeeds again."""
    is_after_gap = loss.began > gap.until + SIGNAL_SECONDS
    return is_after_gap and loss.facts.listens and loss.next_success(loss.began) == math.inf
