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
"""Retry interval after a failed removal: there was no quorum, or this manager must transfer leadership first."""


class RoleManager:
    """Reconciles the set of managers with the nodes' desired roles, while this manager is the leader."""

    def __init__(
        self,
        store: Store,
        remove_raft_member: Callable[[str], Awaitable[None]],
        voters: Callable[[], Collection[str]],
    ) -> None:
        """`voters` returns the addresses of the other Raft voters."""
        self._store = store
        self._voters = voters
        self._remove_raft_member = remove_raft_member
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Demote whenever this manager is the leader, until cancelled."""
        unsubscribe = self._store.subscribe(self._changed.set)
        try:
            while True:
                self._changed.clear()
                if await self._demote_all() and await self._remove_stale_voters():
                    await self._changed.wait()
                else:
                    await asyncio.sleep(RETRY_INTERVAL_S)
        finally:
            unsubscribe()

    async def _demote_all(self) -> bool:
        """Demote the managers whose desired role is worker; returns False if a retry is needed.

        One failed demotion does not block the others: removing a dead manager may restore the quorum.
        """
        is_done = True
        for node in self._to_demote():
            if not self._store.is_leader:
                break
            current = self._store.state.nodes.get(node.id)
            if current is None or current.spec.role is not NodeRole.WORKER:
                # The node was promoted again while others were being demoted.
                continue
            try:
                await self.demote(node)
            except ClusterError as error:
                logger.info("not demoted yet node=%s: %s", node.id, error)
                is_done = False
        return is_done

    async def _remove_stale_voters(self) -> bool:
        """Remove voters that are not managers in the state; returns False if a retry is needed.

        A leader may crash after adding a voter and before committing its role. If the node is then demoted or removed,
        nothing else removes the voter, and it would count towards the quorum size permanently.
        """
        for address in self._stale_voters():
            try:
                await self._remove_raft_member(address)
            except ClusterError as error:
                logger.info("could not remove a voter that is no longer a manager address=%s: %s", address, error)
                return False
            logger.warning("removed a voter that is no longer a manager address=%s", address)
        return True

    def _stale_voters(self) -> list[str]:
        if not self._store.is_leader:
            return []
        nodes = self._store.state.nodes.values()
        known = {node.address for node in nodes if NodeRole.MANAGER in (node.role, node.spec.role)}
        return sorted(address for address in self._voters() if address not in known)

    async def demote(self, node: Node) -> None:
        """Remove the node from the Raft group and commit its new role. Raises `ClusterError` if not possible now."""
        await self._remove_raft_member(node.address)
        await self._store.propose((SetNodeRole(node.id, NodeRole.WORKER),))
        logger.info("demoted node=%s", node.id)

    def _to_demote(self) -> list[Node]:
        """The managers to demote. The leader is last: it transfers leadership, and its successor demotes it."""
        demoted = [node for node in self._store.state.managers if node.spec.role is NodeRole.WORKER]
        return sorted(demoted, key=lambda node: node.address == self._store.leader_address)


def demotions_of_others(nodes: Iterable[Node], own_id: str) -> list[Action]:
    """The actions that demote all other managers."""
    demotions: list[Action] = []
    for node in nodes:
        if node.id != own_id and node.spec.role is NodeRole.MANAGER:
            demotions.append(UpdateNodeSpec(node.id, node.version, replace(node.spec, role=NodeRole.WORKER)))
        if node.id != own_id and node.role is NodeRole.MANAGER:
            demotions.append(SetNodeRole(node.id, NodeRole.WORKER))
    return demotions
