"""Decides from the control's pause which tables are queues, and derives a queue's state from its jobs. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_rows import Activity
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueState

MIN_HELD_ROWS = 2
_DRAINED_SHARE = 0.3
"""The other rows may be scheduled for later."""


def queues_among(tables: Mapping[str, Activity], *, has_other_queue: bool) -> list[str]:
    """Return the tables that filled while the workers were paused, and drained afterwards.

    Jobs also change the rows that they work on. So a table that keeps its rows must state their outcomes, and counts
    only without another queue.
    """
    draining = [
        name
        for name, table in tables.items()
        if table.drained >= max(MIN_HELD_ROWS, _DRAINED_SHARE * table.held) and not table.changes_in_pause
    ]
    deleting = [name for name in draining if tables[name].deleted]
    keeping = [name for name in draining if tables[name].shows_outcomes and not has_other_queue]
    return deleting or sorted(keeping, key=lambda name: -tables[name].changed_columns)[:1]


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
