"""Records exactly what happens to one service, from every commit and from the containers themselves.

It calls no controller, so that a bug in one cannot hide itself. A decision is committed some time after the leader has
made it, so the truth records both times: a decision is judged by the state that the leader could read.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from orchestrator.model.node import Availability, Node, NodeState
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


class NodeStatus(NamedTuple):
    is_down: bool
    evicts: bool
    """Whether it is drained, shutting down or down."""
    accepts_tasks: bool


@dataclass
class TrueNode:
    statuses: dict[float, NodeStatus] = field(default_factory=dict)
    """By the time of the commit that changed it."""

    def record(self, node: Node, now: float) -> None:
        is_down = node.state is NodeState.DOWN
        evicts = is_down or node.is_shutting_down or node.spec.availability is Availability.DRAIN
        status = NodeStatus(is_down, evicts, node.accepts_tasks)
        if status != self.at(now):
            self.statuses[now] = status

    def at(self, time: float) -> NodeStatus:
        earlier = (status for since, status in reversed(self.statuses.items()) if since <= time)
        return next(earlier, NodeStatus(is_down=False, evicts=False, accepts_tasks=False))

    def first(self, condition: Callable[[NodeStatus], bool], since: float = 0.0) -> float:
        times = (since, *(time for time in self.statuses if time > since))
        return next((time for time in times if condition(self.at(time))), math.inf)


@dataclass(eq=False)
class TrueTask:
    """The times are those of the commits, and infinite for what has not happened."""

    task: Task
    creation_decided: float
    created: float
    container: Container
    node: TrueNode = field(default_factory=TrueNode)
    assigned: float = math.inf
    running: float = math.inf
    unready: float = math.inf
    """When it reported that it had missed the readiness timeout."""
    withdrawal_decided: float = math.inf
    withdrawn: float = math.inf
    removed: float = math.inf
    """When its slot was scaled away, or its node stopped being eligible for a global service."""
    ended: float = math.inf
    was_refused: bool = False
    """Whether it met an engine that was down."""

    @property
    def slot(self) -> int | str:
        return self.task.slot or self.task.node_id

    @property
    def version(self) -> str:
        return version_of(self.task.spec)

    @property
    def evicted(self) -> float:
        """When its node first told it to leave while it was wanted."""
        time = self.node.first(lambda status: status.evicts, self.assigned)
        return time if time <= self.withdrawn else math.inf

    @property
    def lost(self) -> float:
        return self.node.first(lambda status: status.is_down, self.assigned)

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

    @property
    def was_withdrawn_as_starting(self) -> bool:
        """Whether the leader decided to stop it before it knew that the task ran."""
        return self.withdrawal_decided <= self.running

    def __str__(self) -> str:
        return f"{self.task.id} ({self.version} in slot {self.slot})"


class Change(NamedTuple):
    """The service after a commit that changed its specification or its update status."""

    decided: float
    time: float
    service: Service
    is_by_user: bool

    @property
    def known(self) -> float:
        """From when the leader's decisions follow it. Its own change already applies to the rest of the same batch."""
        return self.time if self.is_by_user else self.decided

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
        return next((change for change in reversed(self.changes) if change.known <= time), self.changes[0])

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
    nodes: dict[str, TrueNode] = field(default_factory=dict)

    def record(self, batch: Batch) -> None:
        state, now = self.cluster.state, self.cluster.clock.now
        for node in state.nodes.values():
            self.nodes.setdefault(node.id, TrueNode()).record(node, now)
        if SERVICE not in state.services:
            return
        self._record_service(Change(batch.at, now, state.services[SERVICE], any(map(_is_by_user, batch.actions))))
        for task in state.tasks_of_service(SERVICE):
            self._record_task(task, batch.at, now)
        # A task that has already ended is deleted in the batch that marks it.
        for action in batch.actions:
            if isinstance(action, SetDesiredState) and action.task_id in self.tasks:
                _record_desired_state(self.tasks[action.task_id], action.state, batch.at, now)

    def update_at(self, time: float) -> TrueUpdate:
        return next(update for update in reversed(self.updates) if update.changes[0].known <= time)

    def policy_at(self, time: float) -> UpdateConfig:
        return self.update_at(time).policy_at(time)

    def policies_between(self, since: float, until: float) -> set[UpdateConfig]:
        changes = (each.known for update in self.updates for each in update.changes if since < each.known <= until)
        return {self.policy_at(time) for time in (since, *changes)}

    def spec_at(self, time: float):
        return self.update_at(time).at(time).service.spec

    @property
    def down(self) -> set[str]:
        """The nodes that the managers have ever declared down."""
        return {name for name, node in self.nodes.items() if node.first(lambda status: status.is_down) < math.inf}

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

    def _record_task(self, task: Task, decided: float, now: float) -> None:
        if task.id not in self.tasks:
            self.tasks[task.id] = TrueTask(task, decided, now, Container(task))
        known = self.tasks[task.id]
        known.task = task
        if task.node_id in self.nodes:
            agent = self.cluster.agents[task.node_id]
            known.node = self.nodes[task.node_id]
            known.assigned = min(known.assigned, now)
            known.container = agent.all_containers.get(task.id, known.container)
            known.was_refused = task.id in agent.refused
        status = task.status
        if status.state is TaskState.RUNNING:
            known.running = min(known.running, now)
        if status.state is TaskState.STARTING and status.error:
            known.unready = min(known.unready, now)
        if status.state.is_terminal:
            known.ended = min(known.ended, now)


def _record_desired_state(task: TrueTask, state: TaskState, decided: float, now: float) -> None:
    if state >= TaskState.SHUTDOWN:
        task.withdrawal_decided = min(task.withdrawal_decided, decided)
        task.withdrawn = min(task.withdrawn, now)
    if state is TaskState.REMOVE:
        task.removed = min(task.removed, now)


def _is_by_user(action: object) -> bool:
    return isinstance(action, UpdateService) or (isinstance(action, RollbackService) and action.version is not None)
