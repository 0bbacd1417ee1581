"""Commits operators' changes to nodes, even if the cluster itself has changed the node meanwhile.

A client reads a node, and sends its change with the version that it has read. The cluster bumps that version too: when
the node is promoted or demoted, gets an address on a network or misses a heartbeat. This happens often right after
`docker node demote`. Docker's CLI does not retry, and would fail with a version conflict. A change is therefore
proposed for the node's current version, unless another operator has changed the node since the client read it.
"""

from collections.abc import Callable, Collection, Sequence

from orchestrator.interfaces import Store
from orchestrator.manager.access_rules import check_feature_level
from orchestrator.model.errors import OutOfSequence
from orchestrator.model.node import Node, NodeRole, NodeSpec
from orchestrator.model.replacing import replace
from orchestrator.state.actions import Action, UpdateNodeSpec
from orchestrator.supervision import wait_until

ATTEMPTS_MAX = 10
"""The cluster may change the node again before the proposal is committed."""
PROMOTION_TIMEOUT_S = 5.0
"""How long a promotion's response waits for the node to become a manager, as a subsequent node listing expects."""


class NodeUpdates:
    """Proposes batches that may contain `UpdateNodeSpec`. Call `close` when done."""

    def __init__(
        self, store: Store, voters: Callable[[], Collection[str]], level_of: Callable[[str], int | None]
    ) -> None:
        """`voters` returns the addresses of the other Raft voters. For `level_of`, see `Observations.level_of`."""
        self._level_of = level_of
        self._store = store
        self._voters = voters
        self._specs: dict[str, tuple[NodeSpec, int]] = {}
        """By node id: the current spec, and the node version at which it first appeared."""
        self._unsubscribe = store.subscribe(self._track_specs)

    def close(self) -> None:
        self._unsubscribe()

    async def propose(self, actions: Sequence[Action]) -> None:
        """Commit a batch like `Store.propose`, then wait a bounded time for promoted nodes to become managers.

        Raises `InvalidArgument` if a node's version is too old for a manager.
        """
        updates = [action for action in actions if isinstance(action, UpdateNodeSpec)]
        managers = [update.node_id for update in updates if update.spec.role is NodeRole.MANAGER]
        for node_id in managers:
            level = self._level_of(node_id)
            if level is not None:
                check_feature_level(self._store.state, level, f"node {node_id}")
        for attempt in range(1, ATTEMPTS_MAX + 1):
            current = [self._rebased(action) for action in actions]
            try:
                await self._store.propose(current)
                break
            except OutOfSequence:
                if attempt == ATTEMPTS_MAX or [self._rebased(action) for action in actions] == current:
                    raise
        await wait_until(
            lambda: not any(map(self._is_becoming_manager, managers)), self._store.subscribe, PROMOTION_TIMEOUT_S
        )

    def _rebased(self, action: Action) -> Action:
        node = self._store.state.nodes.get(action.node_id) if isinstance(action, UpdateNodeSpec) else None
        if not isinstance(action, UpdateNodeSpec) or node is None:
            return action
        is_based_on_current_spec = self._spec_version(node) <= action.version <= node.version
        return replace(action, version=node.version) if is_based_on_current_spec else action

    def _spec_version(self, node: Node) -> int:
        known = self._specs.get(node.id)
        if known is None or (known[0] is not node.spec and known[0] != node.spec):
            known = self._specs[node.id] = (node.spec, node.version)
        return known[1]

    def _track_specs(self) -> None:
        nodes = self._store.state.nodes
        for node in nodes.values():
            self._spec_version(node)
        if len(self._specs) > len(nodes):
            self._specs = {node_id: update for node_id, update in self._specs.items() if node_id in nodes}

    def _is_becoming_manager(self, node_id: str) -> bool:
        node = self._store.state.nodes.get(node_id)
        if node is None or not self._store.is_leader or not node.is_ready or node.spec.role is not NodeRole.MANAGER:
            return False
        votes = node.address == self._store.leader_address or node.address in self._voters()
        return node.role is not NodeRole.MANAGER or not votes
