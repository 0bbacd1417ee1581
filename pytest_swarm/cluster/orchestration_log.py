"""Records a swarm's DNS watches, timed failovers and leaders, for the loads and tests during which they ended."""

from __future__ import annotations

import dataclasses
import threading
from collections.abc import Sequence

from pytest_swarm.analysis.audits.orchestration import DnsCounts, OrchestrationAudit
from pytest_swarm.analysis.cluster_lanes import ClusterLanes
from pytest_swarm.analysis.dns_spans import DnsLane
from pytest_swarm.analysis.leader_spans import Term, leader_spans

_BLOCKED_SECONDS = 2.0
"""A manager that takes longer to name the leader has waited for an election."""


@dataclasses.dataclass(frozen=True, eq=False)
class OrchestrationRecord:
    """One DNS watch, or without `dns` one failover. Times are seconds since the epoch."""

    started: float
    finished: float
    dns: DnsCounts | None = None
    lanes: tuple[DnsLane, ...] = ()


def audit_of(records: Sequence[OrchestrationRecord]) -> OrchestrationAudit:
    return OrchestrationAudit(
        dns=tuple(record.dns for record in records if record.dns),
        failover_seconds=tuple(record.finished - record.started for record in records if not record.dns),
    )


class OrchestrationLog:
    """A load or a test remembers the length of `records` at its start, and takes the later ones at its end."""

    def __init__(self) -> None:
        self.records: list[OrchestrationRecord] = []
        self._taken: set[OrchestrationRecord] = set()
        self._terms: list[Term] = []
        self._lock = threading.Lock()

    def take(self, start: int) -> list[OrchestrationRecord]:
        """Return the records of a load. Concurrent loads share them."""
        records = self.records[start:]
        self._taken.update(records)
        return records

    def not_taken(self, start: int) -> list[OrchestrationRecord]:
        """Return the records that belong to no load."""
        return [record for record in self.records[start:] if record not in self._taken]

    def add_poll(self, leader: str, sent: float, received: float) -> None:
        """Record the leader that the managers have named, or "" if they named none. Any thread may call this."""
        with self._lock:
            last = self._terms[-1] if self._terms else None
            if last is not None and sent < last.last_seen:
                return  # a later poll has overtaken this one
            is_same = last is not None and last.node == leader and not last.has_ended
            if last is not None and is_same and received - sent < _BLOCKED_SECONDS:
                self._terms[-1] = dataclasses.replace(last, last_seen=sent)
            elif leader:
                self._terms.append(Term(leader, received, received))
            elif last is not None:
                self._terms[-1] = dataclasses.replace(last, has_ended=True)

    def lanes(self, records: Sequence[OrchestrationRecord], fault_starts: Sequence[float]) -> ClusterLanes:
        """Return the DNS responses of these records and, if there were faults, the leaders."""
        with self._lock:
            terms = list(self._terms) if fault_starts else []
        dns = tuple(lane for record in records for lane in record.lanes)
        return ClusterLanes(tuple(leader_spans(terms, fault_starts)), dns)
