"""The cost of each kind of decision in the pure core as the cluster grows. It needs no container.

All times are CPU time, so that other load on the machine has little effect. `SCALE_NODES=10,100` runs a subset; each
node gets `SCALE_TASKS_PER_NODE` tasks.
"""

from __future__ import annotations

import dataclasses
import gc
import json
import os
import time
import tracemalloc
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from orchestrator.control.loop import Reconciler
from orchestrator.model.network import FIRST_VNI, Network
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, Service
from orchestrator.model.task import TaskState, TaskStatus
from orchestrator.state.actions import Action, CreateNetwork, RemoveService, ReportTaskStatus, UpdateService
from pytest_swarm.plugin.stash import session_of
from tests.benchmarks.markdown import table_of
from tests.benchmarks.result_log import DEFAULT_DIRECTORY, print_uncaptured
from tests.support.builders import Scene, make_node, make_spec

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(1800)]

SIZES = tuple(int(each) for each in os.environ.get("SCALE_NODES", "10,100,1000,10000").split(","))
TASKS_PER_NODE = int(os.environ.get("SCALE_TASKS_PER_NODE", "10"))
REPLICAS = 20
"""Replicas per service."""
ROUNDS = 5

FIRST_PORT = 10_000

TRACED_MAX = 10_000
"""Memory is not measured for more tasks: tracing every allocation takes several times as long as the rest."""

PLACEMENTS_PER_SECOND_MIN = 1000
CHANGE_SECONDS_MAX = 0.010


@dataclasses.dataclass(frozen=True)
class Measured:
    """One size. Times are seconds of CPU time."""

    nodes: int
    tasks: int
    build: float
    """To decide and commit everything from the services' creation until all tasks run."""
    placements_per_second: float
    change: float
    """To reconcile one changed service while the others are converged."""
    report: float
    """To apply one task's status report, and to find that nothing is to be done."""
    heartbeat: float
    """To find after a heartbeat that nothing is to be done."""
    withdrawal: float
    """The same while the nodes are yet to acknowledge that a task was withdrawn."""
    failure: float
    """To handle a node's heartbeat timeout."""
    whole: float
    """To reconcile the whole state, as a new leader does."""
    bytes_per_task: float | None


@pytest.fixture(scope="module")
def rows(request: pytest.FixtureRequest) -> Iterator[list[Measured]]:
    """Printed as a table after the largest size, and written to the report folder."""
    made: list[Measured] = []
    yield made
    table = table_of(
        [
            {
                "nodes": f"{row.nodes}",
                "tasks": f"{row.tasks}",
                "build-up s": f"{row.build:.1f}",
                "placements/s": f"{row.placements_per_second:.0f}",
                "changed service ms": f"{1000 * row.change:.1f}",
                "report ms": f"{1000 * row.report:.2f}",
                "heartbeat ms": f"{1000 * row.heartbeat:.2f}",
                "heartbeat in a withdrawal ms": f"{1000 * row.withdrawal:.1f}",
                "failed node ms": f"{1000 * row.failure:.0f}",
                "new leader s": f"{row.whole:.2f}",
                "bytes/task": "" if row.bytes_per_task is None else f"{row.bytes_per_task:.0f}",
            }
            for row in made
        ]
    )
    directory: Path = session_of(request.config).options.report_dir or DEFAULT_DIRECTORY
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "scale.json").write_text(json.dumps([dataclasses.asdict(row) for row in made], indent=1) + "\n")
    print_uncaptured(request.config, table)


@pytest.mark.parametrize("nodes", SIZES)
def test_the_core(rows: list[Measured], nodes: int) -> None:
    scene = make_scene(nodes)
    reconcile = Reconciler()
    tasks = nodes * TASKS_PER_NODE
    size = measure_memory(nodes, tasks) if tasks <= TRACED_MAX else None
    began = time.process_time()
    fill(scene, reconcile, tasks)
    measured = Measured(
        nodes=nodes,
        tasks=tasks,
        build=time.process_time() - began,
        placements_per_second=placements(scene, reconcile, min(tasks, 5000)),
        change=median_of(lambda: change(scene, reconcile)),
        report=median_of(lambda: report(scene, reconcile)),
        heartbeat=median_of(lambda: heartbeat(scene, reconcile)),
        withdrawal=withdrawal(scene, reconcile),
        failure=median_of(lambda: failure(scene, reconcile)),
        whole=median_of(lambda: idle_reconcile(scene, Reconciler())),
        bytes_per_task=size,
    )
    rows.append(measured)
    assert measured.placements_per_second >= PLACEMENTS_PER_SECOND_MIN
    assert measured.change <= CHANGE_SECONDS_MAX


def make_scene(nodes: int) -> Scene:
    """A scene with this many nodes, and an ingress network with an address for each."""
    scene = Scene([make_node(f"n{number}", address=f"172.16.{number >> 8}.{number & 255}") for number in range(nodes)])
    scene.apply(CreateNetwork(Network("ingress-id", "ingress", "10.0.0.0/12", FIRST_VNI, ingress=True)))
    scene.record_heartbeats()
    return scene


def measure_memory(nodes: int, tasks: int) -> float:
    """The memory per task of such a state, including the leader's own bookkeeping."""
    scene = make_scene(nodes)
    tracemalloc.start()
    before = tracemalloc.get_traced_memory()[0]
    fill(scene, Reconciler(), tasks)
    gc.collect()
    size = (tracemalloc.get_traced_memory()[0] - before) / tasks
    tracemalloc.stop()
    return size


def fill(scene: Scene, reconcile: Reconciler, tasks: int) -> None:
    """Create services until there are this many tasks, all running."""
    for number in range(max(1, tasks // REPLICAS)):
        # Every second one is reached through the mesh, so its tasks need addresses.
        ports = () if number % 2 else (PortConfig(80, FIRST_PORT + number),)
        scene.create(make_spec(f"service{number}", replicas=min(REPLICAS, tasks), ports=ports))
    settle(scene, reconcile)


def settle(scene: Scene, reconcile: Reconciler) -> None:
    """Commit what is decided and let every task start at once, until nothing is left to do."""
    while True:
        scene.record_heartbeats()
        plan = reconcile(scene.context)
        if plan.actions:
            scene.apply(*plan.actions)
        started = [
            ReportTaskStatus(task.id, TaskStatus(task.desired_state, at=scene.now))
            for task in scene.state.tasks.values()
            if TaskState.ASSIGNED <= task.status.state < task.desired_state <= TaskState.RUNNING
        ]
        ended = [
            ReportTaskStatus(task.id, TaskStatus(TaskState.SHUTDOWN, at=scene.now))
            for task in scene.state.tasks.values()
            if task.desired_state > TaskState.RUNNING and TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING
        ]
        reports: list[Action] = [*started, *ended]
        if reports:
            scene.apply(*reports)
        elif not plan.actions:
            return


def placements(scene: Scene, reconcile: Reconciler, count: int) -> float:
    """Tasks placed per second, from a service's creation until the batch that assigns all its tasks is committed."""
    scene.create(make_spec("placed", replicas=count))
    scene.record_heartbeats()
    began = time.process_time()
    placed = 0
    while placed < count:
        plan = reconcile(scene.context)
        assert plan.actions
        scene.apply(*plan.actions)
        placed = sum(bool(task.node_id) for task in scene.state.tasks_of_service("placed-id"))
    seconds = time.process_time() - began
    settle(scene, reconcile)
    # What follows is about services of the usual size.
    scene.apply(RemoveService("placed-id"))
    settle(scene, reconcile)
    assert not scene.state.tasks_of_service("placed-id")
    return count / seconds


def median_of(once: Callable[[], float]) -> float:
    """The median of `ROUNDS` measurements."""
    return sorted(once() for _ in range(ROUNDS))[ROUNDS // 2]


def scale_up_by_one(service: Service) -> UpdateService:
    """The action that adds one replica."""
    spec = service.spec
    return UpdateService(service.id, service.version, replace(spec, replicas=(spec.replicas or 0) + 1))


def change(scene: Scene, reconcile: Reconciler) -> float:
    """Seconds to decide on one changed service, and to commit that."""
    scene.apply(scale_up_by_one(scene.state.service("service0-id")))
    scene.record_heartbeats()
    context = scene.context
    began = time.process_time()
    plan = reconcile(context)
    scene.apply(*plan.actions)
    seconds = time.process_time() - began
    assert plan.actions
    settle(scene, reconcile)
    return seconds


def report(scene: Scene, reconcile: Reconciler) -> float:
    """Seconds to apply a status report that requires no action."""
    task = next(iter(scene.state.tasks_of_service("service0-id")))
    context = scene.context
    began = time.process_time()
    scene.apply(ReportTaskStatus(task.id, TaskStatus(TaskState.RUNNING, at=scene.now, message="again")))
    plan = reconcile(context)
    seconds = time.process_time() - began
    assert not plan.actions
    return seconds


def heartbeat(scene: Scene, reconcile: Reconciler) -> float:
    """Seconds to find after a heartbeat that nothing is to be done."""
    scene.record_heartbeats("n0")
    return idle_reconcile(scene, reconcile)


def idle_reconcile(scene: Scene, reconcile: Reconciler) -> float:
    """Seconds to find that nothing is to be done."""
    context = scene.context
    began = time.process_time()
    plan = reconcile(context)
    seconds = time.process_time() - began
    assert not plan.actions
    return seconds


def withdrawal(scene: Scene, reconcile: Reconciler) -> float:
    """Seconds for a heartbeat while one task is withdrawn, and only one node has acknowledged it."""
    service = scene.state.service("service0-id")
    scene.apply(UpdateService(service.id, service.version, replace(service.spec, replicas=1)))
    while plan := reconcile(scene.context).actions:
        scene.apply(*plan)
    assert scene.state.withdrawn_tasks
    seconds = median_of(lambda: heartbeat(scene, reconcile))
    settle(scene, reconcile)
    return seconds


def failure(scene: Scene, reconcile: Reconciler) -> float:
    """Seconds to detect a node's heartbeat timeout, replace its tasks and commit the result."""
    up = [node.id for node in scene.state.nodes.values() if node.is_ready]
    scene.now += 60.0
    scene.record_heartbeats(*up[:-1])
    context = scene.context
    began = time.process_time()
    while plan := reconcile(context).actions:
        scene.apply(*plan)
    seconds = time.process_time() - began
    assert not scene.state.nodes[up[-1]].is_ready
    settle(scene, reconcile)
    return seconds
