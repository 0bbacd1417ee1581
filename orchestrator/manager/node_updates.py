"""Commits operators' changes to nodes, even if the cluster itself has changed the node meanwhile.

A client reads a node, and sends its change with the version that it has read. The cluster raises that version too: when
the node takes on a role, gets an address on a network or misses a heartbeat. This happens often right after `docker
node demote`. Docker's CLI does not retry, and would fail with a version conflict. A change is therefore proposed for
the node's current version, unless another operator has changed the node since the client read it.
"""

from collections.abc import Callable, Collection, Sequence

from orchestrator.duties import wait_until
from orchestrator.interfaces import Store
from orchestrator.manager.access_rules import check_version
from orchestrator.model.errors import OutOfSequence
from orchestrator.model.node import Node, NodeRole, NodeSpec
from orchestrator.model.replacing import replace
from orchestrator.state.actions import Action, UpdateNodeSpec

ATTEMPTS_MAX = 10
"""The cluster may change the node again before the proposal is in the log."""
PROMOTION_PATIENCE_S = 5.0
"""How long the answer to a promotion waits for the node to be a manager. Whoever lists the nodes next expects that."""


class NodeUpdates:
    """Proposes batches that may contain `UpdateNodeSpec`. `close` it."""

    def __init__(
        self, store: Store, voters: Callable[[], Collection[str]], level_of: Callable[[str], int | None]
    ) -> None:
        """`voters`: addresses of the other managers, as the consensus has them. `level_of`: `Observations.level_of`."""
        self._level_of = level_of
        self._store = store
        self._voters = voters
        self._wishes: dict[str, tuple[NodeSpec, int]] = {}
        """By node: the spec that operators want, and the version at which it was first seen."""
        self._unsubscribe = store.subscribe(self._look)

    def close(self) -> None:
        self._unsubscribe()

    async def propose(self, actions: Sequence[Action]) -> None:
        """Commit a batch as `Store.propose` does; promoted nodes are managers then, unless that takes long.

        Raises `InvalidArgument` if a node's version is too old for a manager.
        """
        wishes = [action for action in actions if isinstance(action, UpdateNodeSpec)]
        managers = [wish.node_id for wish in wishes if wish.spec.role is NodeRole.MANAGER]
        for node_id in managers:
            level = self._level_of(node_id)
            if level is not None:
                check_version(self._store.state, level, f"node {node_id}")
        for attempt in range(1, ATTEMPTS_MAX + 1):
            current = [self._renewed(action) for action in actions]
            try:
                await self._store.propose(current)
                break
            except OutOfSequence:
                if attempt == ATTEMPTS_MAX or [self._renewed(action) for action in actions] == current:
                    raise
        await wait_until(
            lambda: not any(map(self._is_becoming_manager, managers)), self._store.subscribe, PROMOTION_PATIENCE_S
        )

    def _renewed(self, action: Action) -> Action:
        node = self._store.state.nodes.get(action.node_id) if isinstance(action, UpdateNodeSpec) else None
        if not isinstance(action, UpdateNodeSpec) or node is None:
            return action
        is_for_present_wish = self._wished_since(node) <= action.version <= node.version
        return replace(action, version=node.version) if is_for_present_wish else action

    def _wished_since(self, node: Node) -> int:
        known = self._wishes.get(node.id)
        if known is None or (known[0] is not node.spec and known[0] != node.spec):
            known = self._wishes[node.id] = (node.spec, node.version)
        return known[1]

    def _look(self) -> None:
        nodes = self._store.state.nodes
        for node in nodes.values():
            self._wished_since(node)
        if len(self._wishes) > len(nodes):
            self._wishes = {node_id: wish for node_id, wish in self._wishes.items() if node_id in nodes}

    def _is_becoming_manager(self, node_id: str) -> bool:
        node = self._store.state.nodes.get(node_id)
        if node is None or not self._store.is_leader or not node.is_ready or node.spec.role is not NodeRole.MANAGER:
            return False
        votes = node.address == self._store.leader_address or node.address in self._voters()
        return node.role is not NodeRole.MANAGER or not votes
