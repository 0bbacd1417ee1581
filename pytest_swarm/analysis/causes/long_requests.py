"""Finds the load's requests that take longer than Docker's swarm mode lets a stopped task live. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

from pytest_swarm.analysis.causes.service_facts import TaskFacts, newest_of
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import operations_in
from pytest_swarm.analysis.responses.changes import endpoint_of
from pytest_swarm.analysis.task_lifetimes import KILLED_EXIT_CODE, NEAR_SECONDS, SIGNAL_SECONDS, TaskLifetime
from swarm_loadgen.record import ANSWERED


def longest_beyond_grace(
    ledger: Ledger, tasks: Sequence[TaskLifetime], facts: Mapping[str, TaskFacts], is_served: Callable[[Entry], bool]
) -> Entry | None:
    """Return the longest request that a stop of one of these tasks would cut on Docker.

    `is_served` says whether their service has a request for all of its time, as the one that clients connect to does.
    """
    delays = [each for each in operations_in(ledger.phases) if each.is_fault or each.kind is OperationKind.MIGRATION]

    def is_delayed(since: float, until: float) -> bool:
        return any(delay.started <= until and since <= delay.finished for delay in delays)

    stopped = [task for task in tasks if task.task in facts and not task.has_failed]
    stopped = [task for task in stopped if ledger.began <= task.left_service <= ledger.phases[-1].finished]
    stopped = [task for task in stopped if not is_delayed(task.left_service, task.finished)]
    if not stopped:
        return None
    # A release that raises the grace period has the fix already.
    grace = max(min(facts[task.task].grace_seconds for task in stopped), newest_of(facts).grace_seconds)
    limit = SIGNAL_SECONDS + grace
    routes = defaultdict(list)
    for entry in ledger.entries:
        record = entry.record
        if entry.request_class == ANSWERED and record.timed and not is_delayed(record.scheduled, record.finished):
            routes[record.target, endpoint_of(record)].append(entry)
    found = []
    for entries in routes.values():
        long = [entry for entry in entries if seconds_at_task(entry) > limit]
        if _is_usual(long, entries) and is_served(long[0]):
            found += long
        else:
            found += [entry for entry in long if any(_awaited(task, facts, entry, limit) for task in stopped)]
    return max(found, key=seconds_at_task, default=None)


def seconds_at_task(entry: Entry) -> float:
    """Return the latency without the waits for the load generator, for a connection, and in the HTTP ingress."""
    record = entry.record
    sent = max(record.scheduled + record.lateness, record.connected or 0.0)
    return record.finished - sent - (record.held_seconds or 0.0)


def _is_usual(long: Sequence[Entry], of_route: Sequence[Entry]) -> bool:
    """A stall or a cold start delays only some requests of a route, and ends for all of them at once."""
    ends = [entry.record.finished for entry in long]
    return 2 * len(long) > len(of_route) and max(ends) - min(ends) > NEAR_SECONDS


def _awaited(task: TaskLifetime, facts: Mapping[str, TaskFacts], entry: Entry, limit: float) -> bool:
    """Whether the task stayed for this request, beyond the moment at which Docker would have killed it."""
    ended = entry.record.finished
    was_in_flight = ended - seconds_at_task(entry) <= task.left_service + SIGNAL_SECONDS
    if not (was_in_flight and task.left_service + limit < ended <= task.finished + task.near):
        return False
    if task.task in entry.task_ids:
        return True
    # Behind another service, only the end of the drain shows that, unless something else explains it.
    was_forced = task.drain.is_incomplete or task.drain_timed_out or facts[task.task].exit_code == KILLED_EXIT_CODE
    return not was_forced and task.finished - ended <= SIGNAL_SECONDS + task.near
