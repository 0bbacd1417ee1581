"""Waits in the control until the load has shown which tables are queues."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable

from pytest_swarm.checks.sweeps.jobs.brokers.table_queues import KnownRequests, RequestSpan
from pytest_swarm.checks.sweeps.jobs.brokers.table_watch import TableWatch
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import JOB_SECONDS
from pytest_swarm.verdict.wording import listed
from swarm_loadgen.record import ClientRecord

_FIRST_JOB_SECONDS = 12.0
"""How long a worker may sleep between two polls."""
_EVIDENCE_SECONDS = 30.0
_RECORD_SECONDS = 1.5
"""A request is recorded only after its end, so the requests of this latest time are not all known."""
_POLL_SECONDS = 0.3


def find_queues(tables: TableWatch, records: Callable[[], Iterable[ClientRecord]], *, has_other_queue: bool) -> None:
    """Search until the queues are known. No sweep may run meanwhile, because only the load's requests are known."""
    began = clock.now()

    def look() -> Done[None] | NotYet:
        now = clock.now()
        recent = (record for record in records() if record.finished >= began - 1)
        requests = [RequestSpan((record.scheduled, record.finished), record.method) for record in recent]
        progress = tables.search(
            KnownRequests((began, now - _RECORD_SECONDS), requests), has_other_queue=has_other_queue
        )
        if progress.needs_time:
            return NotYet("rows are changed or deleted, but possibly by requests")
        if progress.has_queue:
            return Done(None)
        may_be_asleep = progress.has_new_rows and not has_other_queue
        if now - began < (_FIRST_JOB_SECONDS if may_be_asleep else JOB_SECONDS):
            return NotYet("no new row has been changed or deleted")
        return Done(None)

    with contextlib.suppress(DeadlineExceeded):  # `why_uncounted` names the undecided tables
        wait_until(look, what="the tables' workers", timeout=_EVIDENCE_SECONDS, interval=_POLL_SECONDS)


def why_uncounted(services: str, tables: TableWatch, table_worker: str) -> str:
    """Say why no job of these workers was counted. They may have taken some that the search could not see."""
    if tables.names and not table_worker:
        queues = listed(tables.names)
        return f"several services may take the jobs of {queues}, so those of {services} were not told apart"
    if tables.undecided:
        return (
            f"the jobs of {services} were not counted: {listed(tables.undecided)} may hold them, "
            "but too few rows changed between the load's requests to tell"
        )
    reason = f"no job of {services} was seen in Redis, RabbitMQ or a table that behaves as a queue"
    if tables.unfollowed:
        return f"{reason}; without an integer primary key, new rows of {listed(tables.unfollowed)} can be missed"
    return reason
