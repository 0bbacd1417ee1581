"""Small random clusters, seeded and advanced step by step through every kind of event that controllers handle."""

from collections.abc import Iterator
from random import Random

from orchestrator.control.loop import reconcile
from orchestrator.model.network import Network
from orchestrator.model.node import Availability, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import NetworkReference, Placement, PortConfig, PublishMode, Resources, ServiceMode
from orchestrator.model.task import TaskState, TaskStatus
from orchestrator.state.actions import (
    AddNode,
    CreateNetwork,
    RemoveNode,
    RemoveService,
    ReportTaskStatus,
    SetNodeState,
    UpdateNodeSpec,
    UpdateService,
)
from tests.support.builders import Scene, make_node, make_spec

ZONES = ("a", "b", "c")
STEPS = 25


def steps_of(seed: int) -> Iterator[Scene]:
    """Yield the scene after each step. It may have unassigned tasks."""
    random = Random(f"scene {seed}")
    scene = Scene([_node(random, f"n{number}") for number in range(random.randint(2, 8))])
    scene.record_heartbeats()
    scene.apply(CreateNetwork(Network("front-id", "front", "10.1.0.0/24", 4097, attachable=random.random() < 0.5)))
    events = (
        _create,
        _create,
        _create,
        _change,
        _change,
        _remove,
        _join,
        _leave,
        _set_availability,
        _set_node_state,
        _run,
        _run,
        _run,
        _fail,
    )
    for number in range(STEPS):
        scene.now += random.choice((0.1, 1.0, 70.0))
        random.choice(events)(scene, random, number)
        yield scene
        if random.random() < 0.7:
            scene.apply(*reconcile(scene.context).actions)


def _node(random, name):
    resources = Resources(random.randint(1, 4) * 1_000_000_000, 8 << 30)
    return make_node(
        name, labels={"zone": random.choice(ZONES)}, resources=resources, address=f"10.9.0.{random.randint(1, 250)}"
    )


def _spec(random, name):
    placement = Placement(
        constraints=random.choice(((), (), ("node.labels.zone!=a",))),
        spread=random.choice(((), (), ("node.labels.zone",), ("node.labels.zone", "node.labels.rack"))),
        max_replicas=random.choice((0, 0, 2)),
    )
    return make_spec(
        name,
        mode=random.choice((ServiceMode.REPLICATED, ServiceMode.REPLICATED, ServiceMode.GLOBAL)),
        replicas=random.randint(1, 9),
        placement=placement,
        reservations=random.choice((None, None, Resources(500_000_000))),
        networks=random.choice(((), (NetworkReference("front-id"),))),
        ports=random.choice(((), (), (PortConfig(80),), (PortConfig(80, 8080, publish_mode=PublishMode.HOST),))),
    )


def _create(scene, random, number):
    scene.create(_spec(random, f"service{number}"))


def _change(scene, random, number):
    for service in list(scene.state.services.values())[:1]:
        spec = _spec(random, service.name)
        if spec.mode is service.spec.mode:
            scene.apply(UpdateService(service.id, service.version, spec))


def _remove(scene, random, number):
    if scene.state.services:
        scene.apply(RemoveService(random.choice(list(scene.state.services))))


def _join(scene, random, number):
    scene.apply(AddNode(_node(random, f"late{number}")))
    scene.record_heartbeats(f"late{number}")


def _leave(scene, random, number):
    if len(scene.state.nodes) > 1:
        scene.apply(RemoveNode(random.choice(list(scene.state.nodes)), force=True))


def _set_availability(scene, random, number):
    node = random.choice(list(scene.state.nodes.values()))
    spec = replace(node.spec, availability=random.choice(list(Availability)))
    scene.apply(UpdateNodeSpec(node.id, node.version, spec))


def _set_node_state(scene, random, number):
    scene.apply(SetNodeState(random.choice(list(scene.state.nodes)), random.choice((NodeState.DOWN, NodeState.READY))))


def _run(scene, random, number):
    scene.record_heartbeats()
    for task in list(scene.state.tasks.values()):
        if TaskState.ASSIGNED <= task.status.state < task.dispatched_state <= TaskState.RUNNING:
            scene.apply(ReportTaskStatus(task.id, TaskStatus(task.dispatched_state, at=scene.now)))


def _fail(scene, random, number):
    for task in list(scene.state.tasks.values()):
        if TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING and random.random() < 0.5:
            scene.apply(ReportTaskStatus(task.id, TaskStatus(TaskState.FAILED, at=scene.now)))
