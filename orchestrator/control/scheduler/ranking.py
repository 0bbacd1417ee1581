"""Ranks nodes for a task: spreads its service evenly over labels, if configured, and then over nodes."""

import heapq
from collections.abc import Iterable

from orchestrator.control.constraints import ENGINE_LABEL, NODE_LABEL
from orchestrator.control.scheduler.node_load import NodeLoad
from orchestrator.model.task import Task

MAX_FAILURES = 5
"""A node with this many recent failures is taken only when no better one is left (swarmkit `scheduler.go`)."""

Rank = tuple[int, int, int, int]


def rank(load: NodeLoad, task: Task, now: float) -> Rank:
    """Lower is better: few recent failures, few tasks of this service, few tasks at all, then the oldest node."""
    failures = load.recent_failures(task, now)
    return (
        failures if failures >= MAX_FAILURES else 0,
        load.by_service.get(task.service_id, 0),
        load.total,
        load.position,
    )


class Candidates:
    """Nodes that may take a task, the best first."""

    def __init__(self, task: Task, now: float) -> None:
        self._task, self._now = task, now
        self._heap: list[tuple[Rank, NodeLoad]] = []
        self._positions: dict[int, None] = {}
        """Of the nodes, in the order in which they were added."""
        self.replicas = 0
        """Tasks of the service on these nodes."""

    def __len__(self) -> int:
        return len(self._heap)

    @property
    def first(self) -> int:
        return next(iter(self._positions))

    @property
    def best(self) -> NodeLoad:
        return self._heap[0][1]

    def has(self, load: NodeLoad) -> bool:
        return load.position in self._positions

    def add(self, load: NodeLoad) -> None:
        self._positions[load.position] = None
        self.replicas += load.by_service.get(self._task.service_id, 0)
        heapq.heappush(self._heap, (rank(load, self._task, self._now), load))

    def are_worse_than(self, load: NodeLoad) -> bool:
        """Whether the node would be the best of them."""
        return not self._heap or rank(load, self._task, self._now) < self._heap[0][0]

    def replace_best(self, load: NodeLoad | None) -> None:
        """Note the best node's new load, or that it takes no more (None)."""
        _, before = heapq.heappop(self._heap)
        self.replicas -= before.by_service.get(self._task.service_id, 0)
        if load is not None:
            self.add(load)
        else:
            del self._positions[before.position]


Branches = dict[tuple[str, ...], Candidates]
"""Nodes by their values of the labels over which a service is spread."""


def branches_of(loads: Iterable[NodeLoad], task: Task, now: float) -> Branches:
    """The branches of these nodes, the oldest of which comes first.

    Nodes without a label form a value of their own, as in swarm mode.
    """
    spread = task.spec.placement.spread if task.spec.placement else ()
    branches: Branches = {}
    for load in loads:
        values = tuple(_value(load, descriptor) for descriptor in spread)
        if values not in branches:
            branches[values] = Candidates(task, now)
        branches[values].add(load)
    return branches


def emptiest(branches: Branches) -> Candidates | None:
    """The branch with the fewest of the service's tasks, label by label; of several the one with the oldest node."""
    left = {values: branch for values, branch in branches.items() if branch}
    for level in range(max(map(len, left), default=0)):
        totals: dict[str, tuple[int, int]] = {}
        for values, branch in left.items():
            replicas, first = totals.get(values[level], (0, branch.first))
            totals[values[level]] = (replicas + branch.replicas, min(first, branch.first))
        chosen = min(totals, key=totals.__getitem__)
        left = {values: branch for values, branch in left.items() if values[level] == chosen}
    return next(iter(left.values()), None)


def _value(load: NodeLoad, descriptor: str) -> str:
    if descriptor.startswith(NODE_LABEL):
        return dict(load.node.spec.labels).get(descriptor[len(NODE_LABEL) :], "")
    if descriptor.startswith(ENGINE_LABEL):
        return dict(load.node.description.engine_labels).get(descriptor[len(ENGINE_LABEL) :], "")
    return ""
