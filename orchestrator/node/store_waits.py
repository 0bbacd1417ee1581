"""Waits for conditions in a manager's local store."""

import logging
from typing import TYPE_CHECKING

from orchestrator.interfaces import Store
from orchestrator.model.errors import Unavailable
from orchestrator.supervision import wait_until

if TYPE_CHECKING:
    from orchestrator.raft.node import RaftStore

logger = logging.getLogger(__name__)

LEADER_TIMEOUT_S = 10.0
RECOVERY_TIMEOUT_S = 300.0
"""A manager replays its whole log before it becomes leader, and a retry would replay it again. `TimeoutStartSec` in
`swarmd.service` is longer."""
INIT_TIMEOUT_S = 5.0
REPLAY_TIMEOUT_S = 5.0


async def wait_leader(store: Store) -> None:
    """Wait until this manager is the leader. Raises `Unavailable` after `LEADER_TIMEOUT_S`."""
    if not await wait_until(lambda: store.is_leader, store.subscribe, LEADER_TIMEOUT_S):
        raise Unavailable(f"the first manager did not become leader within {LEADER_TIMEOUT_S:g}s")


async def wait_recovered_leader(store: "RaftStore") -> None:
    """Wait until this manager is the leader of a forced new cluster, with its existing log.

    Raises `Unavailable` after `RECOVERY_TIMEOUT_S`, or as soon as the store is corrupt.
    """
    if not await wait_until(
        lambda: store.is_leader or bool(store.corruption_reason), store.subscribe, RECOVERY_TIMEOUT_S
    ):
        raise Unavailable(f"it did not become leader within {RECOVERY_TIMEOUT_S:g}s")
    if store.corruption_reason:
        raise Unavailable(store.corruption_reason)


async def wait_initialized(store: Store, node_id: str) -> None:
    """Wait until the node is ready and attached to the ingress network; a timeout is only logged.

    The node's version is then stable for a while, so a client can read it right after `swarm init` and update it
    without a conflict.
    """

    def is_initialized() -> bool:
        state = store.state
        node, ingress = state.nodes.get(node_id), state.ingress
        return node is not None and node.is_ready and ingress is not None and ingress.id in dict(node.gateways)

    if not await wait_until(is_initialized, store.subscribe, INIT_TIMEOUT_S):
        logger.warning("the cluster is initialized, but its first node is not ready yet")


async def wait_node_in_state(store: Store, node_id: str) -> None:
    """Wait until log replay has added the node to this manager's state, or until the timeout."""
    await wait_until(lambda: node_id in store.state.nodes, store.subscribe, REPLAY_TIMEOUT_S)
