"""Finds the losses that follow from an earlier one, or from the restart of a store, and so show no fault. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import operations_in
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import HTTP_ERROR

_OF_SESSIONS = (Cause.SESSION_GONE, Cause.SESSION_UNKNOWN)


def later_failures(ledger: Ledger) -> list[Entry]:
    """Return the application's errors after another loss of their Locust task, such as a form without its token."""
    firsts = {entry.record.request_id for entry in ledger.losses if not entry.was_lost_before}
    return [
        entry
        for entry in ledger.losses
        if entry.record.follows in firsts
        and entry.request_class == HTTP_ERROR
        and entry.record.status not in GATEWAY_STATUSES
    ]


def without_unproven_sessions(
    causes: Mapping[str, Cause],
    ledger: Ledger,
    tasks: Sequence[TaskLifetime],
    others: Sequence[tuple[Sequence[TaskLifetime], ServiceFacts]],
) -> dict[str, Cause]:
    """Blame a service's tasks for signing users out only if nothing else has happened that may have ended sessions."""
    own = {task.task for task in tasks}
    faults = [each for each in operations_in(ledger.phases) if each.is_fault and each.killed_task not in own]
    stores = [task for lifetimes, facts in others if facts.harm_of_second_task for task in lifetimes]
    moments = [
        *(fault.started for fault in faults),
        *(task.finished for task in stores if task.finished > ledger.began),
    ]
    supported = dict(causes)
    for entry in ledger.losses if moments else ():
        if causes.get(entry.record.request_id) in _OF_SESSIONS and min(moments) <= entry.record.finished:
            supported[entry.record.request_id] = Cause.UNEXPLAINED
    return supported
