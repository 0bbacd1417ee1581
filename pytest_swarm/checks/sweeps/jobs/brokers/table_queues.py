"""Decides from the control which tables are queues, and derives a queue's state from its jobs. Pure.

A table is a queue if the load adds rows to it, and they are soon changed or deleted while no request is in flight.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.checks.sweeps.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.sweeps.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.sweeps.jobs.brokers.states import QueueState

_TAKEN_SHARE = 0.3
"""The other rows may be scheduled for later, or wait for the worker's next poll."""
_UNREQUESTED_CHANGES = 2
_REFUTING_CHANGES = 60
"""If this many changes have all coincided with requests, waiting for more is useless."""
_AFTER_RESPONSE_SECONDS = 0.01
"""A server may save a session just after its response."""
_ROUND_SECONDS = 1.0

Span = tuple[float, float]


class KnownRequests(NamedTuple):
    """The requests that were in flight in a period in which all of them are known."""

    period: Span
    requests: Sequence[Span]


class GrownTable(NamedTuple):
    jobs: Sequence[Job]
    """One for each row that the table has gained."""
    activity: Activity

    @property
    def deletes_rows(self) -> bool:
        return 2 * self.activity.deleted > sum(bool(job.taken) for job in self.jobs)


class Search(NamedTuple):
    """The tables' indexes, by what is known of them so far."""

    queues: list[int]
    undecided: list[int]
    """Their rows are changed or deleted, but possibly by requests."""


def search(tables: Sequence[GrownTable], traffic: KnownRequests, *, has_other_queue: bool) -> Search:
    """Find the queues. Jobs also change the rows that they work on, so changes count only without another queue."""
    draining = [index for index, table in enumerate(tables) if _drains(table)]
    queues = [index for index in draining if _is_queue(tables[index], traffic)]
    undecided = [index for index in draining if index not in queues and _may_be_queue(tables[index], traffic)]
    deleting = [index for index in draining if tables[index].deletes_rows]
    if has_other_queue or any(index in deleting for index in queues):
        queues = [index for index in queues if index in deleting]
    if has_other_queue or queues:
        undecided = [index for index in undecided if index in deleting]
    return Search(queues, undecided)


def _drains(table: GrownTable) -> bool:
    return sum(bool(job.taken) for job in table.jobs) > _TAKEN_SHARE * len(table.jobs)


def _is_queue(table: GrownTable, traffic: KnownRequests) -> bool:
    # After a single round, the next may be an hour away, and the queue would seem to have stalled.
    taken = [job for job in table.jobs if job.taken]
    has_two_rounds = max(job.enqueued for job in taken) > min(job.taken for job in taken) + _ROUND_SECONDS
    return has_two_rounds and _count_unrequested(table, traffic) >= _UNREQUESTED_CHANGES


def _may_be_queue(table: GrownTable, traffic: KnownRequests) -> bool:
    return len(_changes_in(table, traffic.period)) < _REFUTING_CHANGES


def _changes_in(table: GrownTable, period: Span) -> list[Span]:
    return [change for change in table.activity.changes if period[0] <= change[0] and change[1] <= period[1]]


def _count_unrequested(table: GrownTable, traffic: KnownRequests) -> int:
    changes = _changes_in(table, traffic.period)
    return sum(not any(_may_cause(request, change) for request in traffic.requests) for change in changes)


def _may_cause(request: Span, change: Span) -> bool:
    return request[0] <= change[1] and change[0] <= request[1] + _AFTER_RESPONSE_SECONDS


def state_of(jobs: Sequence[Job], since: float) -> QueueState:
    """Return the state of a table's queue in a period. Unlike a broker, a table shows no attempt to take a job."""
    waiting = [job for job in jobs if job.fate is Fate.WAITING and not job.is_delayed]
    # A worker may be taking the rows that are out of sight.
    has_hidden = any(job.fate is Fate.UNKNOWN and not job.taken for job in jobs)
    return QueueState(
        waiting=len(waiting),
        has_grown=any(job.enqueued >= since for job in waiting),
        is_consumed=has_hidden or any(max(job.taken, job.ended) >= since for job in jobs),
    )
