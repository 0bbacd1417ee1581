"""Ranks nodes for a task: spreads its service evenly over labels, if configured, and then over nodes."""

import heapq
from collections.abc import Iterable

from orchestrator.control.constraints import ENGINE_LABEL, NODE_LABEL
from orchestrator.control.scheduler.node_load import NodeLoad
from orchestrator.model.task import Task

MAX_FAILURES = 5
"""A node with this many recent failures is chosen only as a last resort (swarmkit `scheduler.go`)."""

Rank = tuple[int, int, int, int]


def rank(load: NodeLoad, task: Task, now: float) -> Rank:
    """Sort key, lowest is best: recent failures, tasks of this service, total tasks, then node age."""
    failures = load.recent_failures(task, now)
    return (
        failures if failures >= MAX_FAILURES else 0,
        load.by_service.get(task.service_id, 0),
        load.total,
        load.join_order,
    )


class Candidates:
    """A heap of the nodes that are eligible for a task, best first."""

    def __init__(self, task: Task, now: float) -> None:
        self._task, self._now = task, now
        self._heap: list[tuple[Rank, NodeLoad]] = []
        self._join_orders: dict[int, None] = {}
        """The nodes' positions, in insertion order."""
        self.replicas = 0
        """The number of the service's tasks on these nodes."""

    def __len__(self) -> int:
        return len(self._heap)

    @property
    def first_join_order(self) -> int:
        return next(iter(self._join_orders))

    @property
    def best(self) -> NodeLoad:
        return self._heap[0][1]

    def has(self, load: NodeLoad) -> bool:
        return load.join_order in self._join_orders

    def add(self, load: NodeLoad) -> None:
        self._join_orders[load.join_order] = None
        self.replicas += load.by_service.get(self._task.service_id, 0)
        heapq.heappush(self._heap, (rank(load, self._task, self._now), load))

    def are_worse_than(self, load: NodeLoad) -> bool:
        """Whether the node ranks above all candidates."""
        return not self._heap or rank(load, self._task, self._now) < self._heap[0][0]

    def replace_best(self, load: NodeLoad | None) -> None:
        """Update the best node's load, or remove the node if `load` is None."""
        _, before = heapq.heappop(self._heap)
        self.replicas -= before.by_service.get(self._task.service_id, 0)
        if load is not None:
            self.add(load)
        else:
            del self._join_orders[before.join_order]


Branches = dict[tuple[str, ...], Candidates]
"""Nodes grouped by their values of the spread labels: the leaves of swarmkit's `decisionTree`."""


def branches_of(loads: Iterable[NodeLoad], task: Task, now: float) -> Branches:
    """Group the nodes by spread labels. `loads` must be ordered oldest node first.

    Nodes without a label form their own group, as in swarm mode.
    """
    spread = task.spec.placement.spread if task.spec.placement else ()
    branches: Branches = {}
    for load in loads:
        values = tuple(_value(load, descriptor) for descriptor in spread)
        if values not in branches:
            branches[values] = Candidates(task, now)
        branches[values].add(load)
    return branches


def least_loaded_branch(branches: Branches) -> Candidates | None:
    """The branch with the fewest tasks of the service, label by label; on a tie, the one with the oldest node."""
    remaining = {values: branch for values, branch in branches.items() if branch}
    for level in range(max(map(len, remaining), default=0)):
        totals: dict[str, tuple[int, int]] = {}
        for values, branch in remaining.items():
            replicas, first_join_order = totals.get(values[level], (0, branch.first_join_order))
            totals[values[level]] = (replicas + branch.replicas, min(first_join_order, branch.first_join_order))
        chosen = min(totals, key=totals.__getitem__)
        remaining = {values: branch for values, branch in remaining.items() if values[level] == chosen}
    return next(iter(remaining.values()), None)


def _value(load: NodeLoad, descriptor: str) -> str:
    if descriptor.startswith(NODE_LABEL):
        return dict(load.node.spec.labels).get(descriptor[len(NODE_LABEL) :], "")
    if descriptor.startswith(ENGINE_LABEL):
        return dict(load.node.description.engine_labels).get(descriptor[len(ENGINE_LABEL) :], "")
    return ""
