"""Builds the audit of a Locust file's run. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.locustfile import LoadPhase, LocustfileAudit
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger, latency_percentile
from pytest_swarm.analysis.phases import operations_in
from pytest_swarm.analysis.route_history import RouteHistory
from pytest_swarm.checks.locustfile.task_errors import failing_tasks
from swarm_loadgen.record import ACCEPTED
from swarm_loadgen.user_file.reports import TaskError


def audit_locustfile(ledger: Ledger, errors: Sequence[TaskError]) -> LocustfileAudit:
    records = [entry.record for entry in ledger.entries]
    # The change begins at the end of the warm-up, because a test may make it without an operation.
    began = ledger.untouched_until
    routes = RouteHistory(records, began, operations_in(ledger.phases))
    return LocustfileAudit(
        phases=tuple(_phases(ledger)),
        accepted=sum(record.error == ACCEPTED for record in records),
        failing_tasks=tuple(failing_tasks(errors, records, began)),
        rejected_routes=tuple(routes.rejected()),
        vanished_routes=tuple(routes.vanished()),
        start_routes=tuple(routes.only_at_start()),
    )


def _phases(ledger: Ledger) -> Iterator[LoadPhase]:
    operations = operations_in(ledger.phases)
    began = min((operation.started for operation in operations), default=ledger.untouched_until)
    ended = max((operation.finished for operation in operations), default=math.inf)

    def phase_of(entry: Entry) -> str:
        if ledger.is_in_start(entry.record):
            return "users' start"
        if entry.record.finished < began:
            return "before the change"
        return "during the change" if entry.record.scheduled < ended else "after the change"

    phases: dict[str, list[Entry]] = {}
    for entry in sorted(ledger.entries, key=lambda entry: entry.record.scheduled):
        phases.setdefault(phase_of(entry), []).append(entry)
    for name, entries in phases.items():
        records = [entry.record for entry in entries]
        yield LoadPhase(
            name=name,
            requests=len(entries),
            lost=sum(entry.is_lost for entry in entries),
            p50_seconds=latency_percentile(records, 50),
            p99_seconds=latency_percentile(records, 99),
        )
