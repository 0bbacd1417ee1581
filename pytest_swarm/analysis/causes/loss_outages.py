"""Groups losses into outages: failures of one kind that follow each other without a recovery. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterable, Mapping

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.responses.changes import Endpoint, endpoint_of

_RECOVERY_SECONDS = 2.0  # other replicas go on serving, so one success ends no outage


@dataclasses.dataclass(eq=False)
class LossOutage:
    """Its first request was sent at `since`, and its last one at `until`."""

    since: float
    until: float
    first_failure: float = math.inf
    last_failure: float = -math.inf
    routes: set[Endpoint] = dataclasses.field(default_factory=set)
    is_interrupted: bool = False
    """Whether one of its routes has succeeded since its last loss."""


def outages_of(entries: Iterable[Entry]) -> Mapping[str, LossOutage]:
    """Return the outage of each lost request, by its id."""
    latest: dict[str, LossOutage] = {}
    found = {}
    for entry in sorted(entries, key=lambda entry: entry.record.scheduled):
        sent = entry.record.scheduled
        if not entry.is_lost:
            for outage in latest.values():
                outage.is_interrupted = outage.is_interrupted or endpoint_of(entry.record) in outage.routes
            continue
        outage = latest.setdefault(entry.kind, LossOutage(sent, sent))
        if outage.is_interrupted and sent > outage.until + _RECOVERY_SECONDS:
            outage = latest[entry.kind] = LossOutage(sent, sent)
        outage.until = sent
        outage.first_failure = min(outage.first_failure, entry.record.finished)
        outage.last_failure = max(outage.last_failure, entry.record.finished)
        outage.routes.add(endpoint_of(entry.record))
        outage.is_interrupted = False
        found[entry.record.request_id] = outage
    return found
