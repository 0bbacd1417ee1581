"""Finds the requests that also fail without the change. Pure."""

from __future__ import annotations

import dataclasses
from collections import Counter

from msgspec import structs

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import operations_in
from pytest_swarm.analysis.responses.significance import Share, has_risen
from swarm_loadgen.user_file.accepted import route_of

_Failure = tuple[str, str, int | None]
"""The route, the request class and the status."""


def with_steady_failures(ledger: Ledger) -> Ledger:
    """Set `fails_anyway` on the losses before the change, and on later losses with the same route and status.

    If a failure has become much more frequent, its later losses stay unmarked: the change has caused most of them.
    """
    began = min((operation.started for operation in operations_in(ledger.phases)), default=ledger.untouched_until)
    failed_before = Counter(_failure(entry) for entry in ledger.losses if entry.record.finished < began)
    if not failed_before:
        return ledger
    failed_later = Counter(map(_failure, ledger.losses)) - failed_before
    sent_before = Counter(route_of(entry.record) for entry in ledger.entries if entry.record.finished < began)
    sent_later = Counter(route_of(entry.record) for entry in ledger.entries) - sent_before
    steady = set()
    for failure, count in failed_before.items():
        route = failure[0]
        if not has_risen(Share(count, sent_before[route]), Share(failed_later[failure], sent_later[route])):
            steady.add(failure)

    def marked(entry: Entry) -> Entry:
        if entry.is_lost and (entry.record.finished < began or _failure(entry) in steady):
            return structs.replace(entry, fails_anyway=True)
        return entry

    return dataclasses.replace(ledger, entries=tuple(map(marked, ledger.entries)))


def _failure(entry: Entry) -> _Failure:
    return route_of(entry.record), entry.request_class, entry.record.status
