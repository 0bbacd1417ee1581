"""Handles a node's departure: moves and drains its tasks before it may stop them, and removes it as a voter.

Runs on the leader, at the request of the leaving node. The node stops any tasks that cannot be moved in time.
"""

import logging
from collections.abc import Awaitable, Callable

from orchestrator.duties import wait_until
from orchestrator.interfaces import Store
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import Node, NodeRole, NodeState
from orchestrator.state.actions import BeginLeaving, SetNodeState

logger = logging.getLogger(__name__)

DRAIN_DEADLINE_S = 75.0
"""Enough for a replacement to start and for a whole drain (60 s by default)."""
LEFT = "node left the swarm"


class Leaving:
    """The leader's part in `docker swarm leave`."""

    def __init__(self, store: Store, demote: Callable[[Node], Awaitable[None]]) -> None:
        self._store = store
        self._demote = demote

    async def let_go(self, node_id: str) -> None:
        """Return when the node may end its containers: it is down for the cluster, and nothing is sent to it.

        Raises `NotFound` when it is no member, `FailedPrecondition` when it is the last manager or the others would
        not be a majority, `Unavailable` when this manager does not lead any more.
        """
        node = self._store.state.node(node_id)
        if not node.has_left:
            await self._store.propose((BeginLeaving(node_id),))
            if not await wait_until(lambda: self._has_ended_tasks(node_id), self._store.subscribe, DRAIN_DEADLINE_S):
                logger.warning("node is leaving with tasks still on it node=%s", node_id)
        node = self._store.state.node(node_id)
        if node.role is NodeRole.MANAGER:
            await self._demote(node)
        await self._store.propose((SetNodeState(node_id, NodeState.DOWN, LEFT),))
        logger.info("node left node=%s", node_id)

    async def replaced(self, address: str, *, is_there: bool) -> None:
        """Let go the node that a machine was before, now that the machine joins anew from this address.

        `is_there` says that it asks from that very address. If it does not, it may have given a wrong address, so a
        node that is up there stays, and this raises `InvalidArgument`. Also raises what `let_go` raises: a manager that
        has lost its log must not vote in its old place, because it might undo what was committed.
        """
        for former in [node for node in self._store.state.nodes.values() if node.address == address]:
            if former.has_left and former.role is NodeRole.WORKER:
                continue
            if former.is_ready and not is_there:
                raise InvalidArgument(
                    f"the address {address} belongs to node {former.description.hostname}, which is up: advertise an "
                    "address of this machine, or remove that node first"
                )
            if former.role is NodeRole.MANAGER:
                await self._demote(former)
            await self._store.propose((BeginLeaving(former.id), SetNodeState(former.id, NodeState.DOWN, LEFT)))

    def _has_ended_tasks(self, node_id: str) -> bool:
        """Whether the node has ended its tasks, or this manager cannot tell any more."""
        return not self._store.is_leader or not self._store.state.has_tasks_in_hand(node_id)
