"""Handles a leave request: moves and drains the node's tasks before it may stop them, and removes it as a voter.

Runs on the leader, at the request of the leaving node. The node stops any tasks that cannot be moved in time.
"""

import logging
from collections.abc import Awaitable, Callable

from orchestrator.interfaces import Store
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import Node, NodeRole, NodeState
from orchestrator.state.actions import BeginLeaving, SetNodeState
from orchestrator.supervision import wait_until

logger = logging.getLogger(__name__)

DRAIN_TIMEOUT_S = 75.0
"""Enough for a replacement to start and for a full drain (60 s by default)."""
LEFT = "node left the swarm"


class LeaveHandler:
    """The leader's part in `docker swarm leave`."""

    def __init__(self, store: Store, demote: Callable[[Node], Awaitable[None]]) -> None:
        self._store = store
        self._demote = demote

    async def drain(self, node_id: str) -> None:
        """Drain the node. On return it is DOWN and receives no traffic, so it may stop its containers.

        Raises `NotFound` if the node is not a member, `FailedPrecondition` if it is the last manager or the others
        would lose quorum, and `Unavailable` if this manager loses leadership.
        """
        node = self._store.state.node(node_id)
        if not node.has_left:
            await self._store.propose((BeginLeaving(node_id),))
            if not await wait_until(lambda: self._has_no_active_tasks(node_id), self._store.subscribe, DRAIN_TIMEOUT_S):
                logger.warning("node is leaving with tasks still on it node=%s", node_id)
        node = self._store.state.node(node_id)
        if node.role is NodeRole.MANAGER:
            await self._demote(node)
        await self._store.propose((SetNodeState(node_id, NodeState.DOWN, LEFT),))
        logger.info("node left node=%s", node_id)

    async def evict_stale_nodes(self, address: str, *, is_request_source: bool) -> None:
        """Evict the stale node identities of a host that rejoins with this address.

        `is_request_source` means that the request came from that address. Otherwise the address may be wrong, so a
        ready node with it is kept, and this raises `InvalidArgument`. It also raises the errors of `drain`: a manager
        that has lost its log must not vote under its old identity, because committed entries could be lost.
        """
        for stale in [node for node in self._store.state.nodes.values() if node.address == address]:
            if stale.has_left and stale.role is NodeRole.WORKER:
                continue
            if stale.is_ready and not is_request_source:
                raise InvalidArgument(
                    f"the address {address} belongs to node {stale.description.hostname}, which is up: advertise an "
                    "address of this machine, or remove that node first"
                )
            if stale.role is NodeRole.MANAGER:
                await self._demote(stale)
            await self._store.propose((BeginLeaving(stale.id), SetNodeState(stale.id, NodeState.DOWN, LEFT)))

    def _has_no_active_tasks(self, node_id: str) -> bool:
        """Whether the node has stopped its tasks, or this manager has lost leadership and cannot know."""
        return not self._store.is_leader or not self._store.state.has_active_tasks(node_id)
