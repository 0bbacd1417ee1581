"""Asks the managers of a local cluster for their leader."""

from __future__ import annotations

from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.cluster.faults.known_roles import IS_WORKER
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
        try:
            nodes = manager.client.api.nodes()
        except api_errors() as error:
            if IS_WORKER in str(error):
                faults.roles.note_worker(manager.name)
            continue
        for node in nodes:
            if (node.get("ManagerStatus") or {}).get("Leader"):
                faults.roles.note_nodes(nodes)
                return str(node["Description"]["Hostname"])
    return ""
