"""Decides which lost requests are expected. Pure.

A loss is expected if a fault had disrupted the node that it entered by or the node of its task, if that task crashed,
or if the service had no replica during an accepted downtime. Where no log and no connection tracking shows the task,
any task that the balancers still had may be the one.
"""

from __future__ import annotations

import dataclasses
import math
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.faults import LossReason
from pytest_swarm.analysis.causes.advice import START_CAUSES, STOP_CAUSES, Cause
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.phases import LONGEST_AFTERMATH_SECONDS, Operation
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, TaskLifetime
from swarm_loadgen.record import ClientRecord

ROUTING_SECONDS = 3.0
"""How long the balancers may take to follow a change of a task that the managers have reported."""
_EXIT_REPORT_SECONDS = 3.0
"""How late a node may date an exit: the engine first waits up to 2 s for the container's streams."""
_LONGEST_SILENCE_SECONDS = 10.0
"""A task's last response dates its crash, unless it had no requests for longer than this."""
_SUCCESSES_IN_A_ROW = 5
"""A node that has returned may reach its own task before it reaches the others."""

Period = tuple[float, float]


@dataclasses.dataclass(frozen=True)
class PlacedTask:
    """A task of a service that the requests pass through."""

    service: str
    node: str | None
    lifetime: TaskLifetime
    exited: float = math.inf
    """When it ended by its node's clock. Without a leader, the managers learn of that much later."""
    exit_code: int | None = None


@dataclasses.dataclass(frozen=True, kw_only=True)
class LossEvidence:
    entries: Sequence[Entry]
    operations: Sequence[Operation]
    node_names: Mapping[str, str]
    """By address."""
    tasks: Sequence[PlacedTask]
    allowed_outages: Sequence[Period]
    """When a service had no replica, as its update policy and the budget allow."""
    own_faults: Collection[str]
    """The IDs of the requests that a task lost by starting or stopping badly, which no policy allows."""
    avoidable_outages: Sequence[Period] = ()
    """When a service had no task, although its replicas should have outlasted the fault."""


@dataclasses.dataclass(frozen=True)
class _Harm:
    """A task could not serve, although the balancers may have had it."""

    task: PlacedTask
    reason: LossReason
    since: float
    until: float
    reached_again: Mapping[str | None, float] | None = None
    """When each entry node next got a response from the task. None if the task has died, or no log shows that."""


def expected_losses(evidence: LossEvidence) -> dict[str, LossReason]:
    """Return the reason for each expected loss, by its request's ID."""
    disruptions = _disruptions(evidence)
    harms = [harm for task in evidence.tasks for harm in _harms(task, disruptions, evidence)]
    reasons = {}
    for entry in evidence.entries:
        if entry.is_lost and (reason := _reason(entry, evidence, disruptions, harms)):
            reasons[entry.record.request_id] = reason
    return reasons


def own_faults(causes: Sequence[LossCause], of_policies: Mapping[str, Sequence[str]]) -> set[str]:
    """Return the ids of the requests that a start, a stop or a broken update policy has lost."""
    own = {entry.record.request_id for found in causes for entry in found.losses if _is_own_fault(found.cause, entry)}
    return own.union(*of_policies.values())


def _is_own_fault(cause: Cause, loss: Entry) -> bool:
    """Whether no policy allows the loss. A request that reached no task may only have come before the first route."""
    if cause in START_CAUSES:
        return bool(loss.task_ids)
    return cause in STOP_CAUSES


def _reason(
    entry: Entry, evidence: LossEvidence, disruptions: Mapping[str, Sequence[Period]], harms: Sequence[_Harm]
) -> LossReason | None:
    record = entry.record
    if any(_overlaps(record, *period) for period in disruptions.get(_entry_node(record, evidence) or "", ())):
        return LossReason.ENTRY_NODE
    if any(_overlaps(record, *period) for period in evidence.avoidable_outages):
        return None
    # Behind the task that got the request, other services may have failed it.
    traced = {task.service for task in evidence.tasks if task.lifetime.task in entry.task_ids}
    for harm in harms:
        is_possible = harm.task.lifetime.task in entry.task_ids or harm.task.service not in traced
        until = _end_for(harm, _entry_node(record, evidence))
        if is_possible and (_overlaps(record, harm.since, until) or _left_no_task(record, harm, evidence.tasks)):
            return harm.reason
    is_allowed = any(
        since - NEAR_SECONDS <= record.scheduled <= until + NEAR_SECONDS for since, until in evidence.allowed_outages
    )
    return LossReason.NO_REPLICAS if is_allowed and record.request_id not in evidence.own_faults else None


def _end_for(harm: _Harm, entry_node: str | None) -> float:
    """A node that has returned may serve its own clients long before the other nodes route to its tasks."""
    if harm.reached_again is None:
        return harm.until
    dropped = harm.task.lifetime.left_service + ROUTING_SECONDS
    reached = harm.reached_again.get(entry_node, math.inf)
    return max(harm.until, min(reached, dropped, harm.until + LONGEST_AFTERMATH_SECONDS))


def _first_responses(task: PlacedTask, since: float, evidence: LossEvidence) -> dict[str | None, float] | None:
    """Return when each entry node first reached the task after this time, or None if none ever did."""
    first: dict[str | None, float] = {}
    for entry in evidence.entries:
        if not entry.is_lost and entry.record.scheduled > since and task.lifetime.task in entry.task_ids:
            node = _entry_node(entry.record, evidence)
            first[node] = min(first.get(node, math.inf), entry.record.scheduled)
    return first or None


def _entry_node(record: ClientRecord, evidence: LossEvidence) -> str | None:
    # The target of a user's Locust file is a URL.
    return evidence.node_names.get(record.target.rpartition(":")[0].rpartition("/")[2])


def _overlaps(record: ClientRecord, since: float, until: float) -> bool:
    return record.scheduled <= until and since <= record.finished


def _disruptions(evidence: LossEvidence) -> dict[str, list[Period]]:
    """Return the periods of each node from the start of a fault until the node routed requests again."""
    by_node = defaultdict(list)
    for entry in sorted(evidence.entries, key=lambda entry: entry.record.scheduled):
        by_node[_entry_node(entry.record, evidence)].append(entry)
    periods = defaultdict(list)
    for fault in evidence.operations:
        for node in fault.disrupted:
            later = [entry for entry in by_node[node] if entry.record.scheduled >= fault.finished]
            routes_again = _first_run_of_successes(later) if later else fault.finished + ROUTING_SECONDS
            periods[node].append((fault.started, min(routes_again, fault.finished + LONGEST_AFTERMATH_SECONDS)))
    return periods


def _first_run_of_successes(entries: Sequence[Entry]) -> float:
    count = 0
    for number, entry in enumerate(entries):
        count = 0 if entry.is_lost else count + 1
        if count == _SUCCESSES_IN_A_ROW:
            return entries[number - count + 1].record.scheduled
    return math.inf


def _harms(task: PlacedTask, disruptions: Mapping[str, Sequence[Period]], evidence: LossEvidence) -> Iterator[_Harm]:
    life = task.lifetime
    dropped = life.left_service + ROUTING_SECONDS
    for since, until in disruptions.get(task.node or "", ()):
        if life.since <= until and since <= life.finished:
            was_killed = any(task.node in fault.killed and fault.started == since for fault in evidence.operations)
            # The managers list a dead task until its node reports it, or is declared down.
            has_died = life.has_failed or (was_killed and life.since <= since)
            last = max(until, min(dropped, until + LONGEST_AFTERMATH_SECONDS)) if has_died else until
            reached_again = None if has_died else _first_responses(task, since + NEAR_SECONDS, evidence)
            yield _Harm(task, LossReason.TASK_NODE, since, last, reached_again)
    for fault in evidence.operations:
        if fault.killed_task == life.task:
            yield _Harm(task, LossReason.CRASH, fault.started, dropped)
    if life.has_failed or _crashed_before_withdrawal(task, evidence.entries):
        yield _Harm(task, LossReason.CRASH, _earliest_crash(task, evidence.entries), dropped)


def _crashed_before_withdrawal(task: PlacedTask, entries: Sequence[Entry]) -> bool:
    """Whether the task exited with an error, and lost every request from before it could have been told to stop.

    A withdrawal that overtakes the report of a crash hides that crash from the managers.
    """
    if not task.exit_code:
        return False
    life = task.lifetime
    own = [entry for entry in entries if life.task in entry.task_ids]
    last_response = max((entry.record.finished for entry in own if not entry.is_lost), default=-math.inf)
    untold_until = life.stop_requested - life.near
    return any(last_response < entry.record.finished < untold_until for entry in own if entry.is_lost)


def _earliest_crash(task: PlacedTask, entries: Sequence[Entry]) -> float:
    """Return the earliest time at which the task may have crashed. It still ran when it last responded."""
    life = task.lifetime
    reported = min(life.finished, task.exited)
    responses = (entry.record.finished for entry in entries if not entry.is_lost and life.task in entry.task_ids)
    recent = [time for time in responses if time > reported - _LONGEST_SILENCE_SECONDS]
    last_response = max(recent, default=reported - _EXIT_REPORT_SECONDS)
    return min(last_response, life.finished - life.near, task.exited - NEAR_SECONDS)


def _left_no_task(record: ClientRecord, harm: _Harm, tasks: Sequence[PlacedTask]) -> bool:
    """Whether the harmed task's slot was still empty, and its service had no other task."""
    harmed = harm.task.lifetime
    if harmed.left_service > harm.until:  # it has survived
        return False
    own = [task.lifetime for task in tasks if task.service == harm.task.service]
    successors = (life.started for life in own if life.slot == harmed.slot and life.started > harm.since)
    if not _overlaps(record, harm.since, min(successors, default=math.inf) + ROUTING_SECONDS):
        return False
    return not any(life.started + ROUTING_SECONDS <= record.scheduled < life.left_service - life.near for life in own)
