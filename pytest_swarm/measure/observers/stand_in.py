"""Measures the lag of the stand-in for IPVS from each node's engine log, without trusting the stand-in to be alive."""

from __future__ import annotations

import datetime
import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.analysis.audits.stand_in import StandInAudit, Synchronization, lags_on_node
from pytest_swarm.analysis.downtime import Period
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.balancer.log_lines import APPLIED, DECISION, ENGINE_LOG, ENGINE_START
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.runtime import clock

_MAX_LINES = 50_000
_READ = f'cat {ENGINE_LOG}.1 {ENGINE_LOG} 2>/dev/null | grep -aE "$0" | tail -n {_MAX_LINES} | cut -c-140'
_ENGINE_LINE = re.compile(r'^time="([^"]+)" level=\w+ msg="(.*)', re.MULTILINE)
_SYNCHRONIZATION = re.compile(rf"^{APPLIED} ([0-9.]+) ([0-9.]+)$", re.MULTILINE)


def audit_stand_in(swarm: Swarm, began: float, ended: float, operations: Sequence[Operation]) -> StandInAudit | None:
    """Return the stand-in's lag for the decisions between these times, or None if the cluster has no stand-in."""
    if not (has_local_network(swarm) and swarm.engine.has_stand_in):
        return None
    nodes = [node for node in swarm.nodes if not node.is_down]
    now = clock.now()
    with ThreadPoolExecutor(len(swarm.nodes)) as pool:
        logs = list(pool.map(_read_log, nodes))
    faults = [operation.started for operation in operations if operation.is_fault]
    lags = [lag for log in logs for lag in lags_in_log(log, (began, ended), faults, now)]
    unread = [node.name for node, log in zip(nodes, logs, strict=True) if not log]
    return StandInAudit.of(lags, unread)


def lags_in_log(log: str, period: tuple[float, float], faults: Sequence[float], now: float) -> list[Period]:
    """Return the lag of each decision that the log has in this period."""
    began, ended = period
    decisions = []
    interruptions = list(faults)
    for timestamp, message in _ENGINE_LINE.findall(log):
        moment = datetime.datetime.fromisoformat(timestamp).timestamp()
        if message.startswith(ENGINE_START):
            interruptions.append(moment)
        elif re.match(DECISION, message) and began <= moment <= ended:
            decisions.append(moment)
    synchronizations = [Synchronization(float(start), float(end)) for start, end in _SYNCHRONIZATION.findall(log)]
    return lags_on_node(decisions, sorted(synchronizations), interruptions, now)


def _read_log(node: Node) -> str:
    """Return the relevant lines of the node's engine log, or "" if it cannot be read."""
    try:
        return node.run_command(["sh", "-c", _READ, f"{DECISION}|{ENGINE_START}|^{APPLIED}"])
    except inspection_errors():
        return ""
