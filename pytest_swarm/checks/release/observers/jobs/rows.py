"""Turns the deliveries of jobs and the stops of workers into rows for the judge. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.jobs import (
    ELSEWHERE,
    FAILED_JOB,
    UNACKNOWLEDGED,
    UNFINISHED,
    StopCause,
    WorkerStop,
)
from pytest_swarm.analysis.audits.release.observations import LOST, Aspect, Example, Row, Subject, Weight, failure, gap
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.fixes import STOP_FIRST_LIMIT
from pytest_swarm.checks.release.observers.jobs import unended
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery

_WHY_UNSEEN = {
    "no job": "its jobs ended before the signal, and none could be suspended at a database",
    "unknown": "the outcome is unknown, because neither the broker nor its log shows a job's end",
}


def of_sweep(
    state: State, deliveries: Sequence[Delivery], flaky_queues: Collection[str], stuck: Collection[int]
) -> Iterator[Row]:
    """Yield the rows for the jobs of one sweep. `stuck` are the numbers of those that should have ended.

    A sweep counts as one attempt on a queue, so that one failing kind of job is not diluted by the others. Each job
    counts only in the control, and on a queue that has failures there.
    """
    taken = [each for each in deliveries if each.job.taken]
    for queue, count in Counter(each.job.queue for each in taken).items():
        failed = [each for each in taken if each.job.queue == queue and each.fate.is_failure]
        hanging = [each for each in taken if each.job.queue == queue and each.job.number in stuck]
        counts_each = state is State.OLD or queue in flaky_queues
        yield Row(state, _queue(queue), attempts=count if counts_each else 1)
        for each in failed if counts_each else failed[:1]:
            yield _failure(state, each, Weight.SAMPLE)
        for each in hanging if counts_each else hanging[:1]:
            yield _unfinished(state, each, Weight.SAMPLE)


def of_others(deliveries: Iterable[Delivery], doubtful: Collection[int]) -> Iterator[Row]:
    """Yield the rows for jobs that no sweep has judged: lost ones, late or unrepeatable failures, and doubts."""
    for each in deliveries:
        if each.fate is Fate.LOST:
            state = State.WORKER_STOP if each.worker and each.worker.is_copy else _step_of(each)
            where = f", which stayed in {each.job.place}" if each.job.place else ""
            example = Example(f"did not finish a job from {each.job.queue}{where}", version=each.version)
            yield failure(state, stop_of(each.service), LOST, example, Weight.PROOF)
        elif each.fate.is_failure:
            yield _failure(each.state, each, Weight.HINT)
        elif each.job.number in doubtful:
            yield _unfinished(each.state, each, Weight.HINT)
        elif each.is_set_aside:
            text = f"put a job into {each.job.place}, where none ended before the release"
            example = Example(text, worker=each.service or "a worker", version=each.version)
            yield failure(each.state, _queue(each.job.queue), ELSEWHERE, example, Weight.HINT)


def of_queues(deliveries: Sequence[Delivery]) -> Iterator[Row]:
    """Yield the rows for the queues whose jobs show no end."""
    for each in unended.never_ended(deliveries):
        reason = f"no job from {each.job.queue} ended during the test: let the Locust file cause a shorter one"
        yield gap(State.NEW, _queue(each.job.queue), reason)
    for each in unended.unacknowledged(deliveries):
        example = Example(f"no longer acknowledges the jobs from {each.job.queue} at their end", version=each.version)
        yield failure(State.NEW, stop_of(each.service), UNACKNOWLEDGED, example, Weight.HINT)


def of_stop(stop: WorkerStop) -> Iterator[Row]:
    subject = stop_of(stop.service)
    if stop.was_killed and stop.outcome not in ("lost", "returned"):
        yield failure(State.WORKER_STOP, subject, "killed", Example(_describe_kill(stop)), Weight.HINT)
    elif stop.outcome in _WHY_UNSEEN:
        yield untested_stop(stop.service, _WHY_UNSEEN[stop.outcome])
    elif stop.outcome != "lost":
        yield Row(State.WORKER_STOP, subject, attempts=1)


def _describe_kill(stop: WorkerStop) -> str:
    if stop.other_exit_seconds is not None:
        advice = f"set stop_signal: {stop.other_signal}, which stopped a copy correctly"
    elif stop.cause is StopCause.GRACE_TOO_SHORT:
        advice = f"a job took {stop.longest_job_seconds:.1f} s, so raise stop_grace_period ({STOP_FIRST_LIMIT})"
    elif stop.cause is StopCause.NO_EXIT and stop.outcome == "unknown":
        advice = f"let it exit after its jobs, or raise stop_grace_period if one takes longer ({STOP_FIRST_LIMIT})"
    else:
        advice = "let it get the signal, stop taking jobs, and exit"
    return f"did not exit by itself: {stop}; {advice}"


def untested_stop(service: str, reason: str) -> Row:
    return gap(State.WORKER_STOP, stop_of(service), f"the stop of {service} during a job was not tested: {reason}")


def stop_of(service: str) -> Subject:
    return Subject(Aspect.STOP, service, is_worker=True)


def _queue(name: str) -> Subject:
    return Subject(Aspect.JOB, name, is_worker=True)


def _step_of(lost: Delivery) -> State:
    is_rolled_back = lost.version == "new" and lost.state in (State.NEW, State.ROLLBACK)
    return State.ROLLBACK if is_rolled_back else State.UPDATE


def _unfinished(state: State, delivery: Delivery, weight: Weight) -> Row:
    text = f"has not finished a job from {delivery.job.queue}"
    example = Example(text, worker=delivery.service or "a worker", version=delivery.version)
    return failure(state, _queue(delivery.job.queue), UNFINISHED, example, weight)


def _failure(state: State, delivery: Delivery, weight: Weight) -> Row:
    where = f", and put it into {delivery.job.place}" if delivery.ends_elsewhere else ""
    text = f"failed a job from {delivery.job.queue}{where}"
    example = Example(text, worker=delivery.service or "a worker", version=delivery.version)
    return failure(state, _queue(delivery.job.queue), FAILED_JOB, example, weight)
