"""Finds the nodes that the managers declared down although the test had injected no fault. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.phases import Operation

# Docker's managers wait for three heartbeats of 5 s, and twice as long after an election.
_DETECTION_SECONDS = 35.0


class NodeDown(NamedTuple):
    time: float
    node: str


def unplanned_failures(events: Iterable[NodeDown], operations: Sequence[Operation]) -> list[RunFinding]:
    """Return a finding if no fault explains an event. Any fault does: a node without its managers is down too."""
    faults = [operation for operation in operations if operation.is_fault]
    nodes = {
        event.node
        for event in events
        if not any(fault.started <= event.time <= fault.finished + _DETECTION_SECONDS for fault in faults)
    }
    return [Code.NODE_WENT_DOWN(nodes=", ".join(sorted(nodes)))] if nodes else []
