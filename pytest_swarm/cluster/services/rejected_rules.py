"""Asks the nodes of a local cluster whether their kernel rejects the rules of `swarmd`."""

from __future__ import annotations

import contextlib

from pytest_swarm.cluster.access import SwarmAccess
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.submission import api_errors

_WARNING = "WARNING: swarmd: the kernel rejects the network rules: "
_TIMEOUT_SECONDS = 0.5


def rejected_rules(cluster: SwarmAccess) -> str:
    """Return the first node's reason, or "" if no responding node has one."""
    for node in cluster.nodes:
        if not isinstance(node, Node) or node.is_down or cluster.engine.name == "docker":
            continue
        with contextlib.suppress(*api_errors()):
            api = node.client.api
            # `docker info` has the same warnings, but starts several processes.
            state = api.get(f"{api.base_url}/debug/swarm", timeout=_TIMEOUT_SECONDS).json()
            for warning in state.get("warnings", ()):
                if warning.startswith(_WARNING):
                    reason = warning.removeprefix(_WARNING)
                    return f"the kernel rejects the network rules of {node.name}: {reason}; update the engine's kernel"
    return ""
