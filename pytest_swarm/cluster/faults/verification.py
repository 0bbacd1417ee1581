"""Verifies that a node has no fault left, from its actual state."""

from __future__ import annotations

import logging
import threading

from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.faults.inside_node import leftover_faults
from pytest_swarm.cluster.lifecycle.reuse import revive
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.errors import SwarmError

logger = logging.getLogger(__name__)


class FaultRemains(SwarmError):
    """A node still has a fault after all faults were healed."""


def verify_healed(node: Node, engine: Engine, cancelled: threading.Event) -> None:
    """Undo what is left of any fault on the node, with a warning. Raises FaultRemains if that fails."""
    if not (found := _faults_on(node, engine)):
        return
    logger.warning("a node still had a fault after healing", extra={"node": node.name, "fault": found})
    revive(node, engine, cancelled)
    if found := _faults_on(node, engine):
        raise FaultRemains(f"{node.name} still has {found} after healing: run the remaining tests on a new cluster")


def _faults_on(node: Node, engine: Engine) -> str:
    node.container.reload()
    if node.container.status != "running":
        return f"the status {node.container.status}"
    return " and ".join(leftover_faults(node, engine.state_directory))
