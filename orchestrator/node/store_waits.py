"""Waits for conditions in a manager's local store."""

import logging
from typing import TYPE_CHECKING

from orchestrator.duties import wait_until
from orchestrator.interfaces import Store
from orchestrator.model.errors import Unavailable

if TYPE_CHECKING:
    from orchestrator.raft.node import RaftStore

logger = logging.getLogger(__name__)

LEADER_DEADLINE_S = 10.0
ALONE_DEADLINE_S = 300.0
"""A manager reads its whole log before it leads, and another attempt would read it again. `TimeoutStartSec` in
`swarmd.service` is longer."""
SETTLE_DEADLINE_S = 5.0
READ_DEADLINE_S = 5.0


async def wait_leading(store: Store) -> None:
    """Return when this manager leads. Raises `Unavailable` after `LEADER_DEADLINE_S`."""
    if not await wait_until(lambda: store.is_leader, store.subscribe, LEADER_DEADLINE_S):
        raise Unavailable(f"the first manager did not become leader within {LEADER_DEADLINE_S:g}s")


async def wait_leading_alone(store: "RaftStore") -> None:
    """Return when this manager leads with the log of an earlier time.

    Raises `Unavailable` after `ALONE_DEADLINE_S`, or as soon as the store is damaged.
    """
    if not await wait_until(lambda: store.is_leader or bool(store.damage), store.subscribe, ALONE_DEADLINE_S):
        raise Unavailable(f"it did not become leader within {ALONE_DEADLINE_S:g}s")
    if store.damage:
        raise Unavailable(store.damage)


async def wait_settled(store: Store, node_id: str) -> None:
    """Return when the node is ready and has the mesh's network, or when that takes too long.

    After that the node does not change by itself for a while. So a client can read it right after `swarm init` and
    update it.
    """

    def is_settled() -> bool:
        state = store.state
        node, ingress = state.nodes.get(node_id), state.ingress
        return node is not None and node.is_ready and ingress is not None and ingress.id in dict(node.gateways)

    if not await wait_until(is_settled, store.subscribe, SETTLE_DEADLINE_S):
        logger.warning("the cluster is initialized, but its first node is not ready yet")


async def wait_known(store: Store, node_id: str) -> None:
    """Return when this manager has read from its disk that the node is in the cluster, or when that takes too long."""
    await wait_until(lambda: node_id in store.state.nodes, store.subscribe, READ_DEADLINE_S)
