"""Reads the fate of a job from the model of the queues: from its marks, or from its next delivery. Pure."""

from __future__ import annotations

import re

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import ID, Fate, Job, fingerprint, implies_success
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_claims import host_of
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_commands import SCHEDULE, queue_name
from pytest_swarm.checks.release.observers.jobs.brokers.probe.redis_model import QueueEntry, QueueModel

_SHELF = re.compile(r"delay|defer|postpon|schedul|archiv|park", re.IGNORECASE)
"""Matches the keys that may hold unfinished jobs, even if the control uses them too."""


def job_of(model: QueueModel, entry: QueueEntry) -> Job:
    fate, ended, place = entry.end or _state_of(model, entry)
    is_postponed = fate is Fate.UNKNOWN and model.is_temporary(place)
    return Job(
        number=entry.number,
        origin=entry.origin,
        queue=queue_name(*entry.queue),
        fate=fate,
        enqueued=entry.enqueued,
        taken=entry.taken,
        ended=ended,
        producer=entry.producer,
        consumer=entry.consumer,
        fingerprint=fingerprint(entry.message.ids[0]) if entry.message.ids else "",
        place=queue_name(0, ID.sub("*", place)),
        is_delayed=entry.message.is_delayed or is_postponed,
    )


def _state_of(model: QueueModel, entry: QueueEntry) -> tuple[Fate, float, str]:
    if not entry.taken:
        return Fate.WAITING, 0.0, ""
    claims = model.marks.claims(entry.number)
    if not claims:
        return Fate.UNKNOWN, 0.0, ""
    if kept := [mark.kind for mark in claims if not mark.removed]:
        return Fate.RUNNING, 0.0, min(kept, key=len)
    ended = max(mark.removed for mark in claims)
    if model.kinds.get(entry.queue) == SCHEDULE and entry in model.waiting[entry.queue]:
        return Fate.RETURNED, ended, ""
    if entry.message.may_ack_early:
        return Fate.UNKNOWN, ended, ""
    fate, place = _ending(model, entry)
    return fate, ended, place


def _ending(model: QueueModel, entry: QueueEntry) -> tuple[Fate, str]:
    """Return the fate and the place of a job that its worker has released. The ledger compares that place too."""
    places = model.marks.places(entry.number)
    if successes := [mark.kind for mark in places if implies_success(mark.kind, entry.queue[1])]:
        return Fate.FINISHED, min(successes, key=len)
    if failed := next((mark for mark in places if mark.has_error), None):
        return Fate.RETRIED if model.is_temporary(failed.kind) else Fate.FAILED, failed.kind
    kept = [mark.kind for mark in places if not mark.removed]
    for kind in kept:
        if model.is_temporary(kind) or len(_SHELF.findall(kind)) > len(_SHELF.findall(entry.queue[1])):
            return Fate.UNKNOWN, kind
    return Fate.FINISHED, kept[-1] if kept else ""


def link_to_earlier(model: QueueModel, entry: QueueEntry, earlier: QueueEntry | None) -> None:
    """If a new entry delivers the job of `earlier` again, give it that origin, and end the earlier delivery."""
    if earlier and (fate := _fate_by_successor(model, earlier, entry)):
        entry.origin = earlier.origin
        earlier.end = earlier.end or (fate, entry.enqueued, entry.queue[1])


def _fate_by_successor(model: QueueModel, earlier: QueueEntry, later: QueueEntry) -> Fate | None:
    """Return the fate of a job that was enqueued again; None if `later` only shares its id or content."""
    if not earlier.taken:
        return None
    message = earlier.message
    if later.message.attempt > message.attempt or (earlier.end and message.has_own_id):
        return Fate.RETRIED
    # A library rewrites a message when it becomes due, or marks it as redelivered.
    is_same = earlier.member == later.member or message.is_delayed or message.may_ack_early
    if is_same and (earlier.end or _ending(model, earlier)[0].is_failure):
        return Fate.RETRIED
    if not is_same or not _is_from_worker(model, earlier, later):
        return None
    is_put_back = earlier.queue == later.queue or message.is_delayed
    return Fate.RETURNED if is_put_back and (message.ids or model.marks.claims(earlier.number)) else None


def _is_from_worker(model: QueueModel, earlier: QueueEntry, later: QueueEntry) -> bool:
    """Whether a worker has enqueued a message again. Otherwise, a producer has sent an equal one."""
    client = later.producer
    is_first = earlier.origin == earlier.number
    is_on_worker_host = any(host_of(consumer) == host_of(client) for consumer in model.consumers)
    # A scheduler, or a worker that stops, may use a connection that has done nothing else.
    if earlier.message.has_own_id or _was_postponed(model, earlier):
        return is_on_worker_host and (client != earlier.producer or model.is_worker(client) or not is_first)
    if client == earlier.producer and is_first:
        return False
    is_stranger = client not in model.marks.producers and host_of(client) != host_of(earlier.producer)
    return model.is_worker(client) or (is_on_worker_host and is_stranger)


def _was_postponed(model: QueueModel, entry: QueueEntry) -> bool:
    kinds = [mark.kind for mark in model.marks.places(entry.number)]
    return any(map(model.is_temporary, kinds)) and not any(implies_success(kind, entry.queue[1]) for kind in kinds)
