"""Asks the managers of a local cluster for their leader."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime import clock

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster


def poll_leader(cluster: Cluster) -> str:
    """Return the leader's name, or "" if no manager reports one. The cluster's log records every poll."""
    sent = clock.now()
    leader = _reported_leader(cluster)
    cluster.orchestration.add_poll(leader, sent, clock.now())
    return leader


def _reported_leader(cluster: Cluster) -> str:
    for manager in cluster.faults.usable_managers():
        with contextlib.suppress(*api_errors()):
            for node in manager.client.api.nodes():
                if (node.get("ManagerStatus") or {}).get("Leader"):
                    return str(node["Description"]["Hostname"])
    return ""
