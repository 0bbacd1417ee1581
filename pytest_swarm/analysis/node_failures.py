"""Finds the nodes that went down, and the daemons that crashed, although the test had injected no fault. Pure."""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.phases import Operation

# Docker's managers wait for three heartbeats of 5 s, and twice as long after an election.
_DETECTION_SECONDS = 35.0
_CLOCK_ERROR_SECONDS = 5.0
# From a node's entrypoint. A daemon that was asked to stop has the status 0 or 143.
_CRASH = re.compile(r"^(\S+) node: (containerd|dockerd|swarmd) ended with status (?!0,|143,)", re.MULTILINE)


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


def unplanned_restarts(logs: Mapping[str, str], operations: Sequence[Operation]) -> list[RunFinding]:
    """`logs` has each node's log with timestamps. A fault that disrupts no node, such as a full disk, may be on any."""
    daemons = set()
    for node, log in logs.items():
        faults = [each for each in operations if each.is_fault and node in (each.disrupted or (node,))]
        for timestamp, daemon in _CRASH.findall(log):
            time = datetime.datetime.fromisoformat(timestamp).timestamp()
            if all(max(fault.started - time, time - fault.finished) > _CLOCK_ERROR_SECONDS for fault in faults):
                daemons.add(f"{daemon} on {node}")
    return [Code.ENGINE_CRASHED(daemons=", ".join(sorted(daemons)))] if daemons else []
