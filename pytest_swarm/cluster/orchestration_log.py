"""Records a swarm's DNS watches, failovers and leaders, for the loads and tests during which they ended."""

from __future__ import annotations

import dataclasses
import math
import threading
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from pytest_swarm.analysis.audits.orchestration import DnsCounts, OrchestrationAudit
from pytest_swarm.analysis.cluster_lanes import ClusterLanes
from pytest_swarm.analysis.dns_spans import DnsLane
from pytest_swarm.analysis.leader_spans import Term, end_of, leader_spans
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind
from pytest_swarm.analysis.update_stall import stall_seconds

if TYPE_CHECKING:
    from pytest_swarm.cluster.faults.fault import Fault
    from pytest_swarm.cluster.services.service import Service

_BLOCKED_SECONDS = 2.0
"""A manager that takes longer to name the leader has waited for an election."""


@dataclasses.dataclass(frozen=True, eq=False)
class OrchestrationRecord:
    """One DNS watch, or without `dns` one failover. Times are seconds since the epoch."""

    started: float
    finished: float
    dns: DnsCounts | None = None
    lanes: tuple[DnsLane, ...] = ()
    faults: tuple[Fault, ...] = ()
    """Those that affected the old leader of a failover."""


def audit_of(
    records: Sequence[OrchestrationRecord], operations: Sequence[Operation] = (), services: Sequence[Service] = ()
) -> OrchestrationAudit:
    failovers = [record for record in records if not record.dns]
    return OrchestrationAudit(
        dns=tuple(record.dns for record in records if record.dns),
        failover_seconds=tuple(record.finished - record.started for record in failovers),
        stall_seconds=tuple(seconds for record in failovers for seconds in _stall(record, operations, services)),
    )


def _stall(
    failover: OrchestrationRecord, operations: Sequence[Operation], services: Sequence[Service]
) -> Iterator[float]:
    """Yield how long the update that was running stood still, if there was one."""
    updates = of_kind(operations, OperationKind.UPDATE, OperationKind.ROLLBACK)
    if ends := [each.finished for each in updates if each.started <= failover.started < each.finished]:
        transitions = [each for service in services for each in service.transitions]
        yield stall_seconds(failover.started, failover.finished, transitions, max(ends))


class OrchestrationLog:
    """A load or a test remembers the length of `records` at its start, and takes the later ones at its end."""

    def __init__(self) -> None:
        self.records: list[OrchestrationRecord] = []
        self._taken: set[OrchestrationRecord] = set()
        self._terms: list[Term] = []
        self._lock = threading.Lock()

    @property
    def last_leader(self) -> str:
        """The leader that the managers have named last, or ""."""
        return self._terms[-1].node if self._terms else ""

    def failover_after(self, fault: Fault) -> OrchestrationRecord | None:
        return next((record for record in self.records if fault in record.faults), None)

    def take(self, start: int, fault_starts: Sequence[float] = ()) -> list[OrchestrationRecord]:
        """Return the records of a load, and the failovers of its faults that began earlier. Loads may share them."""
        since = min(fault_starts, default=math.inf)
        records = [record for record in self.records[:start] if record.faults and record.started >= since]
        records += self.records[start:]
        self._taken.update(records)
        return records

    def not_taken(self, start: int) -> list[OrchestrationRecord]:
        """Return the records that belong to no load."""
        return [record for record in self.records[start:] if record not in self._taken]

    def add_poll(self, leader: str, sent: float, received: float, faults: Sequence[Fault] = ()) -> None:
        """Record the leader that the managers have named, or "" if they named none. Any thread may call this."""
        with self._lock:
            last = self._terms[-1] if self._terms else None
            if last is not None and sent < last.last_seen:
                return  # a later poll has overtaken this one
            is_same = last is not None and last.node == leader and not last.has_ended
            if last is not None and is_same and received - sent < _BLOCKED_SECONDS:
                self._terms[-1] = dataclasses.replace(last, last_seen=sent)
            elif leader:
                if last is not None and last.node != leader:
                    self._add_failover(last, received, faults)
                self._terms.append(Term(leader, received, received))
            elif last is not None:
                self._terms[-1] = dataclasses.replace(last, has_ended=True)

    def _add_failover(self, term: Term, elected: float, faults: Sequence[Fault]) -> None:
        """A new leader is a failover if a fault affected the old one."""
        recent = (fault for fault in faults if fault.finished >= term.last_seen)
        if causes := tuple(fault for fault in recent if fault.affects(term.node)):
            lost = end_of(term, elected, [fault.started for fault in causes])
            self.records.append(OrchestrationRecord(lost, elected, faults=causes))

    def lanes(self, records: Sequence[OrchestrationRecord], fault_starts: Sequence[float]) -> ClusterLanes:
        """Return the DNS responses of these records and, if there were faults, the leaders."""
        with self._lock:
            terms = list(self._terms) if fault_starts else []
        dns = tuple(lane for record in records for lane in record.lanes)
        return ClusterLanes(tuple(leader_spans(terms, fault_starts)), dns)
