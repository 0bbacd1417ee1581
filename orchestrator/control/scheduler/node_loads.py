"""The loads of all nodes, cached between passes: only nodes that have changed are recomputed."""

from bisect import bisect_left, insort
from collections.abc import Iterator
from typing import Self

from orchestrator.control.scheduler.node_load import NodeLoad, load_of
from orchestrator.model.node import Node
from orchestrator.model.task import Task
from orchestrator.state.actions import AssignTask
from orchestrator.state.copy_on_write import CopyOnWriteDict, Ordered
from orchestrator.state.objects import ClusterObjects
from orchestrator.state.table import Identified

SortKey = tuple[int, int, str]
"""Sort key (task count, position, node id): the least loaded node first, and the oldest on a tie."""


class NodeLoads:
    """A materialized view (`ClusterState.view`) of every node's load, with the nodes sorted by task count.

    Place tasks only on a draft.
    """

    def __init__(self) -> None:
        self._loads: Ordered[NodeLoad] = {}
        self._order: list[SortKey] = []
        """Kept sorted."""
        self._changed: dict[str, None] = {}
        """Ids of the nodes to recompute."""
        self._joined = 0
        """The number of nodes ever added."""
        self._has_membership_changed = False
        """Whether a node was added or removed since the last recomputation."""
        self.mutations = 0
        """An upper bound for `ClusterState.mutations` at the last change of any load."""

    def on_write(self, before: Identified | None, after: Identified | None) -> None:
        item = after if after is not None else before
        if isinstance(item, Task):
            if item.node_id in self._loads:
                self._changed[item.node_id] = None
        elif isinstance(after, Node):
            if before is None:
                self._joined += 1
                self._put(NodeLoad(after, self._joined))
                self._has_membership_changed = True
            self._changed[after.id] = None
        elif isinstance(before, Node):
            load = self._loads.pop(before.id)
            self._changed.pop(before.id, None)
            self._has_membership_changed = True
            del self._order[bisect_left(self._order, _sort_key(load))]

    def draft(self) -> Self:
        draft = type(self)()
        draft._loads, draft._order = CopyOnWriteDict(self._loads), list(self._order)
        draft._changed, draft._joined, draft.mutations = dict(self._changed), self._joined, self.mutations
        return draft

    def refresh(self, state: ClusterObjects) -> None:
        """Recompute the loads of the changed nodes."""
        has_changed = self._has_membership_changed
        for node_id in self._changed:
            old = self._loads[node_id]
            load = load_of(state.nodes[node_id], old.join_order, state.tasks_on_node(node_id))
            if load != old:
                self._put(load)
                has_changed = True
        self._changed.clear()
        self._has_membership_changed = False
        if has_changed:
            self.mutations = state.mutations

    def place(self, task: Task, node_id: str) -> AssignTask:
        load = self._loads[node_id].copy()
        action = load.place(task)
        self._put(load)
        return action

    def latest(self, load: NodeLoad) -> NodeLoad:
        return self._loads[load.node.id]

    def of(self, node_id: str) -> NodeLoad | None:
        return self._loads.get(node_id)

    def all(self) -> Iterator[NodeLoad]:
        """All loads, oldest node first."""
        return iter(self._loads.values())

    def least_loaded_first(self) -> Iterator[NodeLoad]:
        """The loads by task count, oldest node first on a tie. Placements during iteration do not affect the order."""
        return (self._loads[node_id] for _, _, node_id in list(self._order))

    def _put(self, load: NodeLoad) -> None:
        old = self._loads.get(load.node.id)
        self._loads[load.node.id] = load
        if old is None:
            insort(self._order, _sort_key(load))
        elif old.total != load.total:
            del self._order[bisect_left(self._order, _sort_key(old))]
            insort(self._order, _sort_key(load))


def _sort_key(load: NodeLoad) -> SortKey:
    return (load.total, load.join_order, load.node.id)
