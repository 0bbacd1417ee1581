"""The leader's cost per replaced task, with few nodes and with many. It needs no container.

Every node acknowledges separately, and the leader reconciles after each message, which is the worst case for an update.
All times are CPU time, so that other load on the machine has little effect.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from itertools import count

import pytest

from orchestrator.control.loop import Reconciler
from orchestrator.control.plan import ReconcileContext
from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.manager.dispatch_rules import DispatcherCore, Observations
from orchestrator.model.network import FIRST_VNI, Network
from orchestrator.model.replacing import replace
from orchestrator.model.service import NetworkReference, UpdateConfig, UpdateOrder
from orchestrator.model.session import Assignments, AssignmentsDelta, Heartbeat, StatusReport
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.state.actions import Action, CreateNetwork, UpdateService
from tests.benchmarks.result_log import print_uncaptured
from tests.support.builders import Scene, make_node, make_spec

FEW, MANY = 100, 1000
REPLICAS = 30
ROUNDS = 3
GROWTH_MAX = 2.0
"""The factor by which the cost per task may grow with ten times as many nodes."""
ITERATIONS_MAX = 2000


class Leader:
    """A leader, and simulated nodes that apply their assignments immediately."""

    def __init__(self, nodes: int) -> None:
        self.scene = Scene(
            [make_node(f"n{number}", address=f"172.16.{number >> 8}.{number & 255}") for number in range(nodes)]
        )
        self.scene.apply(CreateNetwork(Network("front-id", "front", "10.1.0.0/16", FIRST_VNI)))
        self._observations = Observations()
        self._is_woken = self._has_changes = True
        self._dispatch = DispatcherCore(
            lambda: self.scene.state,
            lambda: self.scene.now,
            self._observations,
            populate=lambda _, assignments: assignments,
            wake_controllers=self._wake,
        )
        self._reconcile = Reconciler()
        self._ids = count(1)
        self._wake_at: float | None = None
        self._sent: deque[tuple[str, Assignments | AssignmentsDelta]] = deque()
        self._sessions = {node.id: AgentSession(node.id) for node in self.scene.state.nodes.values()}
        self._send_heartbeats(self.scene.state.network_revision)

    def apply(self, *actions: Action) -> None:
        """Commit a batch."""
        self.scene.apply(*actions)
        self._is_woken = self._has_changes = True

    def settle(self, is_done: Callable[[], bool]) -> None:
        """Advance the simulation until `is_done` holds."""
        for _ in range(ITERATIONS_MAX):
            self._decide()
            self._send_assignments()
            while self._sent:
                self._acknowledge(*self._sent.popleft())
                self._decide()
            if not self._has_changes:
                if is_done():
                    return
                later = self.scene.now + 1.0
                self.scene.now = max(self.scene.now + 0.001, min(self._wake_at or later, later))
                self._send_heartbeats()
                self._is_woken = True
        raise AssertionError(f"not done after {ITERATIONS_MAX} iterations")

    def _wake(self) -> None:
        self._is_woken = True

    def _send_heartbeats(self, revision: int | None = None) -> None:
        for node_id in self._sessions:
            reported = self._observations.by_node[node_id].revision if revision is None else revision
            self._observations.record_heartbeat(
                node_id, Heartbeat(reported), self.scene.now, self._dispatch.heartbeat_period
            )

    def _decide(self) -> None:
        while self._is_woken:
            self._is_woken = False
            scene = self.scene
            plan = self._reconcile(
                ReconcileContext(
                    scene.state,
                    scene.now,
                    lambda: f"id{next(self._ids):06}",
                    self._observations.by_node,
                    scene.leader_since,
                )
            )
            self._wake_at = plan.wake_at
            if plan.actions:
                self.apply(*plan.actions)

    def _send_assignments(self) -> None:
        if self._has_changes:
            self._has_changes = False
            while not self._dispatch.sync_catalog():
                pass
            for node_id, session in self._sessions.items():
                update = self._dispatch.next_assignments(session, is_heartbeat_due=False)
                if update is not None:
                    self._sent.append((node_id, update))

    def _acknowledge(self, node_id: str, update: Assignments | AssignmentsDelta) -> None:
        assert isinstance(update, AssignmentsDelta)
        reached = tuple(
            (task.id, TaskStatus(state, at=self.scene.now)) for task in update.tasks if (state := next_state(task))
        )
        for message in (Heartbeat(update.revision), StatusReport(reached)):
            for actions in self._dispatch.receive(node_id, message):
                self.apply(*actions)


def next_state(task: Task) -> TaskState | None:
    """The task's state once its node applies the assignment; None if it is unchanged."""
    dispatched, now = task.dispatched_state, task.status.state
    if dispatched > TaskState.RUNNING >= now:
        return TaskState.SHUTDOWN
    return dispatched if now < dispatched <= TaskState.RUNNING else None


def seconds_per_task(nodes: int) -> float:
    """CPU seconds per task for an image update of a service with `REPLICAS` tasks."""
    leader = Leader(nodes)
    update = UpdateConfig(parallelism=10, monitor=0.001, order=UpdateOrder.START_FIRST)
    networks = (NetworkReference("front-id"),)
    service = leader.scene.create(make_spec("web", image="web:1", replicas=REPLICAS, update=update, networks=networks))

    def runs(image: str) -> bool:
        tasks = [task for task in leader.scene.state.tasks_of_service(service.id) if not task.status.state.is_terminal]
        images = [task.spec.container.image for task in tasks if task.status.state is TaskState.RUNNING]
        return images == [image] * REPLICAS == [task.spec.container.image for task in tasks]

    leader.settle(lambda: runs("web:1"))
    service = leader.scene.state.service(service.id)
    task = replace(service.spec.task, container=replace(service.spec.task.container, image="web:2"))
    began = time.process_time()
    leader.apply(UpdateService(service.id, service.version, replace(service.spec, task=task)))
    leader.settle(lambda: runs("web:2"))
    return (time.process_time() - began) / REPLICAS


@pytest.mark.benchmark
@pytest.mark.timeout(600)
def test_a_replaced_task_costs_little_more_with_many_nodes(request: pytest.FixtureRequest) -> None:
    # Alternate, so that other load on the machine slows both.
    rounds = [(seconds_per_task(FEW), seconds_per_task(MANY)) for _ in range(ROUNDS)]
    few, many = (sorted(each)[ROUNDS // 2] for each in zip(*rounds, strict=True))
    print_uncaptured(
        request.config,
        f"a replaced task: {1000 * few:.1f} ms with {FEW} nodes, {1000 * many:.1f} ms with {MANY}: {many / few:.2f} x",
    )
    assert many / few <= GROWTH_MAX
