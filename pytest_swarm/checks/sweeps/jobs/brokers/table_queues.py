"""Decides from the control which tables are queues, and derives a queue's state from its jobs. Pure.

A table is a queue if the load adds rows to it, and they are soon changed or deleted while no request is in flight.
An open stream does not count as a request if other requests add the rows.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.checks.sweeps.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.sweeps.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.sweeps.jobs.brokers.states import QueueState

_TAKEN_SHARE = 0.3
"""The other rows may be scheduled for later, or wait for the worker's next poll."""
_UNREQUESTED_CHANGES = 2
_CHANGES_BESIDE_STREAMS = 3
_ENOUGH_CHANGES = 60
"""If this many changes have all coincided with requests, waiting for more is useless."""
_AFTER_RESPONSE_SECONDS = 0.01
"""A server may save a session just after its response."""
_ROUND_SECONDS = 1.0
_STREAM_SECONDS = 1.0
_STREAM_EDGE_SECONDS = 0.1
"""A stream may write when it opens or closes, as any request does."""
_TOGETHER_SECONDS = 0.25
_MOST = 0.8

Span = tuple[float, float]


class RequestSpan(NamedTuple):
    span: Span
    method: str

    @property
    def is_stream(self) -> bool:
        is_long = self.span[1] - self.span[0] > _STREAM_SECONDS
        return is_long and self.method not in ("POST", "PUT", "PATCH", "DELETE")


class KnownRequests(NamedTuple):
    """The requests that were in flight in a period in which all of them are known."""

    period: Span
    requests: Sequence[RequestSpan]


class GrownTable(NamedTuple):
    jobs: Sequence[Job]
    """One for each row that the table has gained."""
    activity: Activity

    @property
    def deletes_rows(self) -> bool:
        return 2 * self.activity.deleted > len(self.taken)

    @property
    def taken(self) -> list[Job]:
        return [job for job in self.jobs if job.taken]

    @property
    def shows_outcomes(self) -> bool:
        return 2 * sum(bool(job.ended) for job in self.jobs) > len(self.taken)

    @property
    def rank(self) -> tuple[bool, bool, int]:
        """How much it resembles a queue, which has more bookkeeping than the rows that its jobs work on."""
        return self.deletes_rows, self.shows_outcomes, self.activity.changed_columns


class Search(NamedTuple):
    """The tables' indexes, by what is known of them so far."""

    queues: list[int]
    undecided: list[int]
    """Their rows are changed or deleted, but possibly by requests."""
    needs_time: bool
    """Whether more changes may decide one of those."""


def search(tables: Sequence[GrownTable], traffic: KnownRequests, *, has_other_queue: bool) -> Search:
    """Find the queues. Jobs also change the rows that they work on, so changes count only without another queue."""
    draining = [index for index, table in enumerate(tables) if len(table.taken) > _TAKEN_SHARE * len(table.jobs)]
    proven = [index for index in draining if _is_queue(tables[index], traffic)]
    if has_other_queue or any(tables[index].deletes_rows for index in proven):
        draining = [index for index in draining if tables[index].deletes_rows]
    queues: list[int] = []
    undecided = []
    for index in sorted(draining, key=lambda index: tables[index].rank, reverse=True):
        table = tables[index]
        if index not in proven:
            # With a queue, only a table that may be the real one, or that deletes its rows, is worth the time.
            if not proven or table.deletes_rows or any(_is_subject(tables[other], table) for other in proven):
                undecided.append(index)
        elif not any(_is_subject(table, tables[queue]) for queue in queues):
            queues.append(index)
    changes = (_within(tables[index].activity.changes, traffic.period) for index in undecided)
    return Search(sorted(queues), sorted(undecided), any(len(each) < _ENOUGH_CHANGES for each in changes))


def _is_subject(table: GrownTable, queue: GrownTable) -> bool:
    """Whether the table has the rows that the queue's jobs work on, so that counting both would double the jobs."""
    if table.deletes_rows or table.rank > queue.rank:
        return False
    # A table that looks as much like a queue may be a second one, unless its rows are added with the jobs.
    apart = math.inf if queue.shows_outcomes and not table.shows_outcomes else _TOGETHER_SECONDS
    rows = table.taken[-_ENOUGH_CHANGES:]
    explained = sum(any(_may_work_on(job, row, apart) for job in queue.jobs) for row in rows)
    return explained >= _MOST * len(rows)


def _may_work_on(job: Job, row: Job, seconds_apart: float) -> bool:
    is_meanwhile = job.enqueued <= row.taken <= (job.ended or math.inf) + _TOGETHER_SECONDS
    return is_meanwhile and abs(job.enqueued - row.enqueued) <= seconds_apart


def _is_queue(table: GrownTable, traffic: KnownRequests) -> bool:
    # After a single round, the next may be an hour away, and the queue would seem to have stalled.
    if max(job.enqueued for job in table.taken) <= min(job.taken for job in table.taken) + _ROUND_SECONDS:
        return False
    changes = _within(table.activity.changes, traffic.period)
    if _count_outside(changes, [request.span for request in traffic.requests]) >= _UNREQUESTED_CHANGES:
        return True
    beside_streams = _count_outside(changes, list(_without_streams(traffic.requests)))
    return beside_streams >= _CHANGES_BESIDE_STREAMS and _is_filled_without_streams(table, traffic)


def _is_filled_without_streams(table: GrownTable, traffic: KnownRequests) -> bool:
    """Whether ordinary writing requests add its rows. A stream that adds rows may well change them too."""
    writes = [each.span for each in traffic.requests if not each.is_stream and each.method not in ("GET", "HEAD")]
    additions = _within(table.activity.additions, traffic.period)
    return _count_outside(additions, writes) < (1 - _MOST) * len(additions)


def _without_streams(requests: Sequence[RequestSpan]) -> Iterator[Span]:
    for request in requests:
        began, ended = request.span
        if request.is_stream:
            yield began, began + _STREAM_EDGE_SECONDS
            yield ended - _STREAM_EDGE_SECONDS, ended
        else:
            yield began, ended


def _within(spans: Sequence[Span], period: Span) -> list[Span]:
    return [span for span in spans if period[0] <= span[0] and span[1] <= period[1]]


def _count_outside(changes: Sequence[Span], requests: Sequence[Span]) -> int:
    return sum(not any(_may_cause(request, change) for request in requests) for change in changes)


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
