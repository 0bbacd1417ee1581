"""Checks that a run on a service measured its update: tasks were replaced, and requests reached them. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator

from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind
from pytest_swarm.runtime.messages import Message

GATEWAY_STATUSES = (502, 503, 504)
"""What a proxy returns when its upstream does not respond."""


@dataclasses.dataclass(frozen=True)
class PacketCount:
    """The packets that arrived at a service's tasks while this many requests were sent."""

    requests: int
    packets: int
    listens: bool = True
    """Whether any task accepts connections. A worker's packets are the replies to its own polling."""

    @property
    def are_too_few(self) -> bool:
        """Whether the requests cannot have reached the tasks. A few packets may come from other programs."""
        return self.requests > 0 and (self.packets < self.requests or not self.listens)


@dataclasses.dataclass(frozen=True)
class ServiceRoute:
    """How requests reach the updated service."""

    service: str
    proxy: str = ""
    """The service in front of it, which may respond without forwarding."""
    arrivals: PacketCount | None = None
    """None if packets could not be counted."""
    has_stale_upstreams: bool | None = False
    """Whether the proxy still sent requests to stopped tasks at the end; None if unknown."""
    has_locustfile: bool = False
    reads_back: bool = False
    """Whether writes are read back, which tests a worker that no request reaches."""
    has_stale_address: bool = False
    """Whether requests were lost because a caller sent them to a stopped task, so that the new ones got none."""


def route_findings(ledger: Ledger, operations: Iterable[Operation], route: ServiceRoute) -> Iterator[RunFinding]:
    """Yield the reasons why the losses of a run, or their absence, may not be those of the update."""
    service = route.service
    reached = is_reached(ledger, route)
    awaited = [update for update in of_kind(operations, OperationKind.UPDATE) if update.seconds]
    updates = [update for update in awaited if not update.has_failed]
    if updates and not any(update.replacements or update.images for update in updates):
        yield Code.NO_TASK_REPLACED()
    if reached is False and route.arrivals is not None and not route.arrivals.listens:
        if not route.reads_back:
            advice = Message("it accepts no connections, so check its work with {use.read_back}")
            yield Code.SERVICE_NOT_REACHED(service=service, advice=advice)
    elif reached is False:
        advice = Message("use {use.path}, or {use.url} if the proxy routes by host name")
        own = "let the locustfile request a path that it serves"
        yield Code.SERVICE_NOT_REACHED(service=service, advice=own if route.has_locustfile else advice)
    if route.has_stale_upstreams and not ledger.lost:
        yield Code.STALE_UPSTREAMS(service=service)
    if ledger.lost_before >= ledger.lost > 0 and not all(entry.fails_anyway for entry in ledger.losses):
        yield Code.LOST_ONLY_BEFORE()
    if reached is None:
        yield Code.REACH_UNKNOWN(service=service, proxy=route.proxy)
    elif route.has_stale_upstreams is None and not ledger.lost:
        yield Code.UPSTREAMS_UNKNOWN(service=service, proxy=route.proxy)


def saw_change(ledger: Ledger, operations: Iterable[Operation], task_changes: Iterable[float]) -> bool:
    """Whether anything changed after the warm-up. Tasks and versions also show a change that another client made."""
    return (
        # Scaling counts only by its task changes, because the service may already have had that many replicas.
        any(operation.kind is not OperationKind.SCALE or operation.has_failed for operation in operations)
        or any(time > ledger.untouched_until for time in task_changes)
        or len(ledger.versions) > 1
    )


def is_reached(ledger: Ledger, route: ServiceRoute) -> bool | None:
    """Whether requests reached the service, by its log, its responses or its packet counts; None if unknown."""
    has_gateway_errors = any(entry.record.status in GATEWAY_STATUSES for entry in ledger.losses)
    if not route.proxy or ledger.is_logged or len(ledger.versions) > 1 or has_gateway_errors or route.has_stale_address:
        return True
    return None if route.arrivals is None else not route.arrivals.are_too_few
