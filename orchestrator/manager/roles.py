"""Demotes managers by removing them from the Raft group, one at a time.

Promotion is driven by the node itself: it gets a manager's certificate, starts its store, and requests to become a
voter (`manager/joining.py`). Follows swarmkit's `manager/role_manager.go`.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable

from orchestrator.interfaces import Store
from orchestrator.model.errors import ClusterError
from orchestrator.model.node import Node, NodeRole
from orchestrator.model.replacing import replace
from orchestrator.state.actions import Action, SetNodeRole, UpdateNodeSpec

logger = logging.getLogger(__name__)

RETRY_INTERVAL_S = 1.0
"""After a removal that failed: there was no majority, or this manager leads and has to hand over first."""


class RoleKeeper:
    """While this manager leads, makes the managers those the operator wants."""

    def __init__(
        self,
        store: Store,
        remove_raft_member: Callable[[str], Awaitable[None]],
        voters: Callable[[], Collection[str]],
    ) -> None:
        """`voters`: addresses of the other managers, as the consensus has them."""
        self._store = store
        self._voters = voters
        self._remove_raft_member = remove_raft_member
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Demote whenever this manager leads, until cancelled."""
        unsubscribe = self._store.subscribe(self._changed.set)
        try:
            while True:
                self._changed.clear()
                if await self._demote_all() and await self._expel_ghosts():
                    await self._changed.wait()
                else:
                    await asyncio.sleep(RETRY_INTERVAL_S)
        finally:
            unsubscribe()

    async def _demote_all(self) -> bool:
        """Returns whether nothing is left to do here.

        If one cannot be demoted yet, the others still are: without a dead manager, there may be a majority again.
        """
        is_done = True
        for node in self._surplus():
            if not self._store.is_leader:
                break
            present = self._store.state.nodes.get(node.id)
            if present is None or present.spec.role is not NodeRole.WORKER:
                # Promoted again while others were demoted.
                continue
            try:
                await self.demote(node)
            except ClusterError as error:
                logger.info("not demoted yet node=%s: %s", node.id, error)
                is_done = False
        return is_done

    async def _expel_ghosts(self) -> bool:
        """Remove voters that are no managers in the state; returns whether nothing is left to do here.

        A leader may die after it has made a node a voter, and before it has noted that. If the node is then demoted or
        removed, nobody else would remove the voter, and it would count against the majority for ever.
        """
        for address in self._ghosts():
            try:
                await self._remove_raft_member(address)
            except ClusterError as error:
                logger.info("could not remove a voter that is no longer a manager address=%s: %s", address, error)
                return False
            logger.warning("removed a voter that is no longer a manager address=%s", address)
        return True

    def _ghosts(self) -> list[str]:
        if not self._store.is_leader:
            return []
        nodes = self._store.state.nodes.values()
        known = {node.address for node in nodes if NodeRole.MANAGER in (node.role, node.spec.role)}
        return sorted(address for address in self._voters() if address not in known)

    async def demote(self, node: Node) -> None:
        """Take the node out of the consensus and note it. Raises `ClusterError` when that is not possible now."""
        await self._remove_raft_member(node.address)
        await self._store.propose((SetNodeRole(node.id, NodeRole.WORKER),))
        logger.info("demoted node=%s", node.id)

    def _surplus(self) -> list[Node]:
        """The managers to demote. The leader is last: it hands over, and its successor demotes it."""
        unwanted = [node for node in self._store.state.managers if node.spec.role is NodeRole.WORKER]
        return sorted(unwanted, key=lambda node: node.address == self._store.leader_address)


def demotions_of_others(nodes: Iterable[Node], own_id: str) -> list[Action]:
    """What makes workers of all other managers."""
    demotions: list[Action] = []
    for node in nodes:
        if node.id != own_id and node.spec.role is NodeRole.MANAGER:
            demotions.append(UpdateNodeSpec(node.id, node.version, replace(node.spec, role=NodeRole.WORKER)))
        if node.id != own_id and node.role is NodeRole.MANAGER:
            demotions.append(SetNodeRole(node.id, NodeRole.WORKER))
    return demotions
