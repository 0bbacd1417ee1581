"""Records exactly what happens to one service, from every commit and from the containers themselves.

It calls no controller, so that a bug in one cannot hide itself.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from orchestrator.model.node import Availability, NodeState
from orchestrator.model.service import Service, UpdateConfig, UpdateState
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Batch, RollbackService, SetDesiredState, UpdateService
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.fakes.simulated_container import Container
from tests.simulation.search.specs import SERVICE, version_of


class Violation(NamedTuple):
    """A broken property. Those that the plugin's checker also judges have the names of its rules."""

    name: str
    message: str
    seconds: float = math.inf
    """How long it was broken."""


@dataclass(eq=False)
class TrueTask:
    """The times are those of the commits, and infinite for what has not happened."""

    task: Task
    created: float
    container: Container
    running: float = math.inf
    unready: float = math.inf
    """When it reported that it had missed the readiness timeout."""
    withdrawn: float = math.inf
    removed: float = math.inf
    """When its slot was scaled away, or its node stopped being eligible for a global service."""
    ended: float = math.inf
    evicted: float = math.inf
    """When its node was first drained, shutting down or down."""
    lost: float = math.inf
    """When its node was first declared down. Unlike `evicted`, this may follow its withdrawal."""
    was_refused: bool = False
    """Whether it met an engine that was down."""

    @property
    def slot(self) -> int | str:
        return self.task.slot or self.task.node_id

    @property
    def version(self) -> str:
        return version_of(self.task.spec)

    @property
    def left(self) -> float:
        return min(self.withdrawn, self.ended)

    @property
    def has_failed(self) -> bool:
        """Whether it ended while it was wanted, whatever the cause."""
        return self.ended <= self.withdrawn and self.task.status.state in (TaskState.FAILED, TaskState.REJECTED)

    @property
    def died_with_node(self) -> bool:
        is_rejected = self.task.status.state is TaskState.REJECTED
        return self.has_failed and (self.was_refused or (not is_rejected and self.container.failed_at == math.inf))

    def serves_at(self, time: float) -> bool:
        return self.running <= time < self.left

    def __str__(self) -> str:
        return f"{self.task.id} ({self.version} in slot {self.slot})"


class Change(NamedTuple):
    """The service after a commit that changed its specification or its update status."""

    time: float
    service: Service
    is_by_user: bool

    @property
    def state(self) -> UpdateState | None:
        return self.service.update_status.state if self.service.update_status else None

    @property
    def version(self) -> str:
        return version_of(self.service.spec.task)

    @property
    def is_active(self) -> bool:
        return self.state is not None and self.state.is_active

    @property
    def is_paused(self) -> bool:
        return self.state is not None and self.state.is_paused


@dataclass(eq=False)
class TrueUpdate:
    """An update or a rollback as its user means it: until the next version, or until a change resumes it."""

    changes: list[Change]
    previous: "TrueUpdate | None"
    until: float = math.inf

    @property
    def began(self) -> float:
        return self.changes[0].time

    @property
    def version(self) -> str:
        return self.changes[0].version

    @property
    def is_rollback(self) -> bool:
        return self.changes[0].state is not None and self.changes[0].state.is_rollback

    def at(self, time: float) -> Change:
        return next((change for change in reversed(self.changes) if change.time <= time), self.changes[0])

    def end_of(self, change: Change) -> float:
        """When the service left the state of this change."""
        later = (each.time for each in self.changes if each.time > change.time and each.state is not change.state)
        return next(later, self.until)

    def policy_at(self, time: float) -> UpdateConfig:
        spec = self.at(time).service.spec
        return spec.rollback if self.is_rollback else spec.update


@dataclass
class Truth:
    cluster: SimulatedCluster
    tasks: dict[str, TrueTask] = field(default_factory=dict)
    updates: list[TrueUpdate] = field(default_factory=list)
    """The first is the deploy."""
    down: set[str] = field(default_factory=set)
    """The nodes that the managers have ever declared down."""
    unavailable: list[tuple[float, frozenset[str]]] = field(default_factory=list)
    """The nodes that accept no tasks, from each change on."""

    def record(self, batch: Batch) -> None:
        state, now = self.cluster.state, self.cluster.clock.now
        self.down.update(node.id for node in state.nodes.values() if node.state is NodeState.DOWN)
        unavailable = frozenset(node.id for node in state.nodes.values() if not node.accepts_tasks)
        if not self.unavailable or self.unavailable[-1][1] != unavailable:
            self.unavailable.append((now, unavailable))
        if SERVICE not in state.services:
            return
        self._record_service(Change(now, state.services[SERVICE], any(map(_is_by_user, batch.actions))))
        for task in state.tasks_of_service(SERVICE):
            self._record_task(task, now)
        # A task that has already ended is deleted in the batch that marks it.
        for action in batch.actions:
            if isinstance(action, SetDesiredState) and action.task_id in self.tasks:
                _record_desired_state(self.tasks[action.task_id], action.state, now)

    def update_at(self, time: float) -> TrueUpdate:
        return next(update for update in reversed(self.updates) if update.began <= time)

    def policy_at(self, time: float) -> UpdateConfig:
        return self.update_at(time).policy_at(time)

    def spec_at(self, time: float):
        return self.update_at(time).at(time).service.spec

    def is_unavailable(self, node_id: str, time: float) -> bool:
        return node_id in next(nodes for since, nodes in reversed(self.unavailable) if since <= time)

    def in_slot(self, slot: int | str) -> list[TrueTask]:
        return [task for task in self.tasks.values() if task.slot == slot]

    def slots_at(self, time: float) -> set[int | str]:
        """A task that was deleted as history is never marked as removed, so each slot's latest task decides."""
        latest = {task.slot: task for task in self.tasks.values() if task.created <= time}
        return {slot for slot, task in latest.items() if time < task.removed}

    def serving_at(self, time: float) -> Iterator[TrueTask]:
        return (task for task in self.tasks.values() if task.serves_at(time))

    def _record_service(self, change: Change) -> None:
        update = self.updates[-1] if self.updates else None
        last = update.changes[-1] if update else None
        if last and (last.service.spec, last.state) == (change.service.spec, change.state) and not change.is_by_user:
            return
        # The automatic rollback of a change of the placement keeps the version.
        is_rolled_back = (
            bool(last) and last.state is UpdateState.UPDATING and change.state is UpdateState.ROLLBACK_STARTED
        )
        is_same = bool(last) and last.version == change.version and (change.is_by_user or not is_rolled_back)
        if is_same and (last.is_active or not change.is_active):
            update.changes.append(change)
            return
        if update:
            update.until = change.time
        self.updates.append(TrueUpdate([change], update))

    def _record_task(self, task: Task, now: float) -> None:
        known = self.tasks.get(task.id) or self.tasks.setdefault(task.id, TrueTask(task, now, Container(task)))
        known.task = task
        node = self.cluster.state.nodes.get(task.node_id)
        if node is not None:
            known.container = self.cluster.agents[node.id].all_containers.get(task.id, known.container)
            known.was_refused = task.id in self.cluster.agents[node.id].refused
            if node.state is NodeState.DOWN:
                known.lost = min(known.lost, now)
            evicts = node.spec.availability is Availability.DRAIN or node.state is NodeState.DOWN
            if (evicts or node.is_shutting_down) and known.withdrawn == math.inf:
                known.evicted = min(known.evicted, now)
        status = task.status
        if status.state is TaskState.RUNNING:
            known.running = min(known.running, now)
        if status.state is TaskState.STARTING and status.error:
            known.unready = min(known.unready, now)
        if status.state.is_terminal:
            known.ended = min(known.ended, now)


def _record_desired_state(task: TrueTask, state: TaskState, now: float) -> None:
    if state >= TaskState.SHUTDOWN:
        task.withdrawn = min(task.withdrawn, now)
    if state is TaskState.REMOVE:
        task.removed = min(task.removed, now)


def _is_by_user(action: object) -> bool:
    return isinstance(action, UpdateService) or (isinstance(action, RollbackService) and action.version is not None)
