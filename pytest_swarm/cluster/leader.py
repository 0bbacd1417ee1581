"""Asks the managers of a local cluster for their leader."""

from __future__ import annotations

import contextlib

from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.cluster.orchestration_log import OrchestrationLog
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime import clock


def poll_leader(faults: Faults, log: OrchestrationLog) -> str:
    """Return the leader's name, or "" if no manager reports one. The log records every poll."""
    sent = clock.now()
    leader = _reported_leader(faults)
    log.add_poll(leader, sent, clock.now())
    return leader


def _reported_leader(faults: Faults) -> str:
    for manager in faults.usable_managers():
        with contextlib.suppress(*api_errors()):
            for node in manager.client.api.nodes():
                if (node.get("ManagerStatus") or {}).get("Leader"):
                    return str(node["Description"]["Hostname"])
    return ""
