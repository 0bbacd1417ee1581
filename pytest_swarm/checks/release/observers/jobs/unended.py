"""Finds the jobs whose end is missing, although the control has shown the ends on their queue. Pure."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery

_LONG_SECONDS = 8.0
"""A job that a worker holds for less is never overdue. A sweep waits a little longer than this."""
_MARGIN = 2


def overdue(deliveries: Sequence[Delivery], read_at: float) -> list[Delivery]:
    """Return the jobs that a worker has held, without ending them, for far longer than any job of their queue took.

    `read_at` is when the brokers were read: a job that was open then may have ended since.
    """
    found = []
    for own in _by_queue(deliveries).values():
        control = [_held_seconds(each, read_at) for each in own if each.state is State.OLD]
        # The update may have cut the control's long jobs short, so their duration is not known.
        if max(control, default=math.inf) < _LONG_SECONDS:
            longest = max(_durations(own, read_at), default=math.inf)
            limit = max(_LONG_SECONDS, _MARGIN * longest)
            # A worker that stops keeps its prefetched jobs until it exits.
            unended = [each for each in own if _is_unended(each) and (each.is_open or not each.state.is_step)]
            found += [each for each in unended if _held_seconds(each, read_at) > limit]
    return found


def maybe_lost(deliveries: Sequence[Delivery], read_at: float) -> list[Delivery]:
    """Return the open jobs of unidentified workers, which a step may have stopped, if no finished job took as long."""
    longest = {queue: max(_durations(own, read_at), default=0.0) for queue, own in _by_queue(deliveries).items()}
    unowned = [each for each in deliveries if each.is_open and each.is_due and not each.worker and each.state.is_step]
    return [each for each in unowned if _held_seconds(each, read_at) > longest.get(each.job.queue, 0.0)]


def stuck(late: Sequence[Delivery]) -> list[Delivery]:
    """Return the overdue jobs that cannot be a new kind of long job: only the old version does not end them."""
    slow = {each.job.queue for each in late if each.version != "old"}
    return [each for each in late if each.job.queue not in slow]


def never_ended(deliveries: Sequence[Delivery]) -> list[Delivery]:
    """Return the latest job of each queue on which no worker has ended any."""
    ending = {each.job.queue for each in deliveries if each.job.taken and not _is_unended(each)}
    return [own[-1] for queue, own in _by_queue(deliveries).items() if queue not in ending]


def unacknowledged(deliveries: Sequence[Delivery]) -> list[Delivery]:
    """Return a job of each queue whose broker kept jobs until their end in the control, and does not any more."""
    found = []
    for own in _by_queue(deliveries).values():
        new = [each for each in own if each.version == "new"]
        was_kept = any(each.state is State.OLD and each.job.fate is Fate.FINISHED for each in own)
        # The probe may have missed the claim of a single job.
        if was_kept and len(new) > 1 and all(each.job.fate is Fate.UNKNOWN and not each.job.ended for each in new):
            found.append(new[0])
    return found


def _by_queue(deliveries: Sequence[Delivery]) -> dict[str, list[Delivery]]:
    """Group the jobs that a worker was free to run. The test itself pauses and stops the workers of the others."""
    queues = defaultdict(list)
    for each in deliveries:
        is_undisturbed = each.state not in (State.AFTER_LOAD, State.WORKER_STOP) and each.is_intended_in(each.state)
        if each.job.taken and each.is_due and is_undisturbed:
            queues[each.job.queue].append(each)
    return queues


def _is_unended(delivery: Delivery) -> bool:
    """Whether the job is open, or was until its worker stopped. A lost job has a row of its own."""
    return delivery.fate is Fate.RETURNED or (delivery.is_open and delivery.fate is not Fate.LOST)


def _durations(deliveries: Sequence[Delivery], read_at: float) -> list[float]:
    return [_held_seconds(each, read_at) for each in deliveries if each.fate is Fate.FINISHED]


def _held_seconds(delivery: Delivery, read_at: float) -> float:
    if not (delivery.ended or delivery.is_open):
        return 0.0
    worker_ended = delivery.worker.ended if delivery.worker else math.inf
    return min(delivery.ended or read_at, worker_ended) - delivery.job.taken
