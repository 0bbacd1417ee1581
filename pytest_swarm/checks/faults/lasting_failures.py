"""Decides which requests still fail after the faults, and whether only the earlier users' do. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.kinds import describe_kind, kind_of
from pytest_swarm.checks.faults.expected_losses import ROUTING_SECONDS
from swarm_loadgen.record import LOST_CLASSES, ClientRecord
from swarm_loadgen.user_file.accepted import route_of

TAIL_SECONDS = 5.0
"""A failure within so long of the load's end has not been seen to end."""
_MIN_REJECTIONS = 3


def working_routes(entries: Sequence[Entry], disturbed: float) -> set[str]:
    """Return the routes that had only successes before the first fault."""
    earlier = [entry for entry in entries if entry.record.finished < disturbed]
    failing = {route_of(entry.record) for entry in entries if entry.fails_anyway}
    failing |= {route_of(entry.record) for entry in earlier if entry.was_lost_before}
    return {route_of(entry.record) for entry in earlier if not entry.is_lost} - failing


def describe_failures(records: Sequence[ClientRecord], routes: Collection[str]) -> str:
    """Return a text such as "12 of 40 requests failed, such as GET /: status 500"; "" if none on these routes did."""
    own = [record for record in records if route_of(record) in routes]
    lost = [record for record in own if record.request_class in LOST_CLASSES]
    kinds = Counter(f"{route_of(record)}: {describe_kind(kind_of(record, was_finished=False))}" for record in lost)
    return f"{len(lost)} of {len(own)} requests failed, such as {kinds.most_common(1)[0][0]}" if lost else ""


def failures_of_earlier_users(entries: Sequence[Entry], routes: Collection[str], since: float, served: float) -> str:
    """Describe the rejections that began with a restart, and lasted until the load ended; else return "".

    The service stopped at `since`, and `served` again. An outage alone causes server errors, and no rejections.
    """
    rejected = [entry.record for entry in entries if _is_rejected(entry) and route_of(entry.record) in routes]
    later = [record for record in rejected if record.scheduled > served + ROUTING_SECONDS]
    if len(later) < _MIN_REJECTIONS or any(record.finished < since for record in rejected):
        return ""
    ended = max(entry.record.scheduled for entry in entries)
    if max(record.scheduled for record in later) < ended - TAIL_SECONDS:
        return ""
    return describe_failures(
        [each.record for each in entries if each.record.scheduled > served + ROUTING_SECONDS], routes
    )


def _is_rejected(entry: Entry) -> bool:
    status = entry.record.status or HTTPStatus.INTERNAL_SERVER_ERROR
    return entry.is_lost and status < HTTPStatus.INTERNAL_SERVER_ERROR and not entry.record.follows
