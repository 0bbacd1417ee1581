"""Finds requests that waited for a migration. Pure.

One request is enough evidence: a recorded load sends each write only about every ten seconds.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import median

from pytest_swarm.analysis.cpu_pressure import CpuSample, describe_shortage
from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.ledger import Ledger, nearest_rank
from pytest_swarm.analysis.metrics import LOCK_KEY, LOCK_SECONDS
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind, operations_in
from pytest_swarm.runtime.messages import counted
from swarm_loadgen.record import ANSWERED, ClientRecord

_SLOWDOWN = 5.0
_STALL_SECONDS = 2.0
"""A busy machine causes shorter delays as it starts the migration's container."""
_NO_LOCK = "no lock was seen in the database, so the machine may have been busy"


def migration_stalls(
    ledger: Ledger,
    audited: Mapping[str, float] | None = None,
    event: str = "the migration ran",
    cpu_samples: Sequence[CpuSample] = (),
) -> Iterator[RunFinding]:
    """Yield one finding that names the longest stall, unless the `audited` metrics make a problem of it."""
    migrations = of_kind(operations_in(ledger.phases), OperationKind.MIGRATION)
    if not migrations or (audited or {}).get(LOCK_KEY, 0) > LOCK_SECONDS:
        return
    began = min(migration.started for migration in migrations)
    records = [entry.record for entry in ledger.entries if entry.request_class == ANSWERED and entry.record.timed]
    stalls = []
    for route, own in _by_route(records).items():
        waiting = [record for record in own if _overlap(record, migrations) >= _STALL_SECONDS / 2]
        # A locustfile may send a route for the first time during the migration.
        earlier = [record for record in own if record.finished <= began]
        unaffected = earlier or [record for record in own if not _overlap(record, migrations)]
        latencies = [record.seconds for record in unaffected]
        if waiting and latencies:
            longest = max(waiting, key=lambda record: record.seconds)
            typical = median(latencies)
            limit = max(_SLOWDOWN * typical, (nearest_rank(latencies, 90) or 0.0) + _STALL_SECONDS)
            if longest.seconds - _own_pauses(longest, records) >= limit:
                stalls.append((longest.seconds, route, typical))
    if stalls:
        seconds, name, typical = max(stalls)
        more = len(stalls) - 1
        had_no_lock = (audited or {}).get(LOCK_KEY) == 0
        shortage = describe_shortage(cpu_samples, [(migration.started, migration.finished) for migration in migrations])
        if shortage and not (audited or {}).get(LOCK_KEY):
            yield Code.STALLED_WITHOUT_CPU(route=name, seconds=seconds, shortage=shortage)
            return
        yield Code.STALLED_DURING_MIGRATION(
            route=name,
            event=event,
            advice=_NO_LOCK if had_no_lock else "check whether it locks a table",
            seconds=seconds,
            usual=f"{typical:.1f} s" if typical >= 1 else f"{max(1000 * typical, 1):.0f} ms",
            others=f", and {counted(more, 'more route')} stalled" if more else "",
        )


def delays_between(ledger: Ledger, started: float, finished: float) -> dict[str, float]:
    """Return the longest time that a request of each route spent in a period, beyond the route's usual latency."""
    period = [Operation.of(OperationKind.MIGRATION, started, finished)]
    records = [entry.record for entry in ledger.entries if entry.record.timed]
    delays = {}
    for route, own in _by_route(records).items():
        longest = max(own, key=lambda record: _overlap(record, period))
        if inside := _overlap(longest, period):
            usual = median([record.seconds for record in own if not _overlap(record, period)] or [0.0])
            delays[route] = min(inside, longest.seconds - usual - _own_pauses(longest, records))
    return delays


def _by_route(records: Sequence[ClientRecord]) -> Mapping[str, Sequence[ClientRecord]]:
    routes: dict[str, list[ClientRecord]] = {}
    for record in records:
        routes.setdefault(f"{record.method} {record.path}", []).append(record)
    return routes


def _overlap(record: ClientRecord, migrations: Sequence[Operation]) -> float:
    return sum(
        max(min(record.finished, migration.finished) - max(record.scheduled, migration.started), 0)
        for migration in migrations
    )


def _own_pauses(record: ClientRecord, records: Sequence[ClientRecord]) -> float:
    """Return how long the load generator itself was blocked during a request."""
    before = max((other.end.stalled for other in records if other.finished <= record.scheduled), default=0.0)
    return record.end.stalled - before
