"""Turns the deliveries of jobs and the stops of workers into rows for the judge. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.jobs import FAILED_JOB, WorkerStop
from pytest_swarm.analysis.audits.release.observations import LOST, Aspect, Example, Row, Subject, Weight, failure, gap
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.jobs.ledger import Delivery

_WHY_UNSEEN = {
    "no job": "its jobs ended before the signal, and none could be suspended at a database",
    "unknown": "the outcome is unknown, because neither the broker nor its log shows a job's end",
}


def of_sweep(state: State, deliveries: Sequence[Delivery], flaky_queues: Collection[str]) -> Iterator[Row]:
    """Yield the rows for the jobs of one sweep.

    A sweep counts as one attempt on a queue, so that one failing kind of job is not diluted by the others. Each job
    counts only in the control, and on a queue that has failures there.
    """
    taken = [each for each in deliveries if each.job.taken]
    for queue, count in Counter(each.job.queue for each in taken).items():
        failed = [each for each in taken if each.job.queue == queue and each.fate.is_failure]
        counts_each = state is State.OLD or queue in flaky_queues
        yield Row(state, _queue(queue), attempts=count if counts_each else 1)
        for each in failed if counts_each else failed[:1]:
            yield _failure(state, each, Weight.SAMPLE)


def of_others(deliveries: Iterable[Delivery]) -> Iterator[Row]:
    """Yield the rows for what no sweep has seen: jobs that were lost, or failed in a step or too late."""
    for each in deliveries:
        if each.fate is Fate.LOST:
            state = State.WORKER_STOP if each.worker and each.worker.is_copy else _step_of(each)
            where = f", which stayed in {each.job.place}" if each.job.place else ""
            example = Example(f"did not finish a job from {each.job.queue}{where}", version=each.version)
            yield failure(state, stop_of(each.service), LOST, example, Weight.PROOF)
        elif each.fate.is_failure:
            yield _failure(each.state, each, Weight.HINT)
        elif each.is_open and each.is_due and each.worker is None and each.state.is_step:
            example = Example("has not finished a job", worker="an unidentified worker")
            yield failure(each.state, _queue(each.job.queue), "unfinished", example, Weight.HINT)
        elif each.ends_elsewhere:
            text = f"put a job into {each.job.place}, where none ended before the release"
            example = Example(text, worker=each.service or "a worker", version=each.version)
            yield failure(each.state, _queue(each.job.queue), "elsewhere", example, Weight.HINT)


def of_stop(stop: WorkerStop) -> Iterator[Row]:
    subject = stop_of(stop.service)
    if stop.was_killed and stop.outcome not in ("lost", "returned"):
        yield failure(State.WORKER_STOP, subject, "killed", Example(f"did not exit by itself: {stop}"), Weight.HINT)
    elif stop.outcome in _WHY_UNSEEN:
        yield untested_stop(stop.service, _WHY_UNSEEN[stop.outcome])
    elif stop.outcome != "lost":
        yield Row(State.WORKER_STOP, subject, attempts=1)


def untested_stop(service: str, reason: str) -> Row:
    return gap(State.WORKER_STOP, stop_of(service), f"the stop of {service} during a job was not tested: {reason}")


def stop_of(service: str) -> Subject:
    return Subject(Aspect.STOP, service, is_worker=True)


def _queue(name: str) -> Subject:
    return Subject(Aspect.JOB, name, is_worker=True)


def _step_of(lost: Delivery) -> State:
    is_rolled_back = lost.version == "new" and lost.state in (State.NEW, State.ROLLBACK)
    return State.ROLLBACK if is_rolled_back else State.UPDATE


def _failure(state: State, delivery: Delivery, weight: Weight) -> Row:
    text = f"failed a job from {delivery.job.queue}"
    example = Example(text, worker=delivery.service or "a worker", version=delivery.version)
    return failure(state, _queue(delivery.job.queue), FAILED_JOB, example, weight)
