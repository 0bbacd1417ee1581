"""Global services: one task on every eligible node."""

from typing import Any

import pytest

from orchestrator.control import global_services
from orchestrator.model.node import Availability, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import Placement, ServiceMode
from orchestrator.model.task import TaskState
from orchestrator.state.actions import CreateTask, SetDesiredState, SetNodeState, UpdateNodeSpec
from tests.support.builders import Scene, make_node, make_spec


def a_scene(**task: Any) -> Scene:
    scene = Scene([make_node("n1", labels={"zone": "a"}), make_node("n2")])
    scene.create(make_spec(mode=ServiceMode.GLOBAL, **task))
    return scene


def created(scene: Scene) -> list[str]:
    return [a.task.node_id for a in global_services.reconcile(scene.context).actions if isinstance(a, CreateTask)]


def set_availability(scene: Scene, node_id: str, availability: Availability) -> None:
    node = scene.state.node(node_id)
    scene.apply(UpdateNodeSpec(node_id, node.version, replace(node.spec, availability=availability)))


def test_every_node_gets_a_task() -> None:
    scene = a_scene()
    assert created(scene) == ["n1", "n2"]
    scene.apply(*global_services.reconcile(scene.context).actions)
    assert global_services.reconcile(scene.context).actions == ()


def test_only_matching_nodes_get_a_task() -> None:
    assert created(a_scene(placement=Placement(("node.labels.zone==a",)))) == ["n1"]


@pytest.mark.parametrize("availability", [Availability.PAUSE, Availability.DRAIN])
def test_paused_and_drained_nodes_get_no_task(availability: Availability) -> None:
    scene = a_scene()
    set_availability(scene, "n2", availability)
    assert created(scene) == ["n1"]


def test_a_drained_or_dead_node_loses_its_task_and_a_paused_one_keeps_it() -> None:
    scene = a_scene()
    scene.apply(*global_services.reconcile(scene.context).actions)
    set_availability(scene, "n1", Availability.PAUSE)
    assert global_services.reconcile(scene.context).actions == ()
    set_availability(scene, "n1", Availability.DRAIN)
    scene.apply(SetNodeState("n2", NodeState.DOWN))
    tasks = scene.state.tasks_of_service("web-id")
    assert global_services.reconcile(scene.context).actions == tuple(
        SetDesiredState(task.id, TaskState.REMOVE) for task in tasks
    )


def test_a_recovered_node_gets_a_new_task() -> None:
    scene = a_scene()
    scene.apply(*global_services.reconcile(scene.context).actions, SetNodeState("n2", NodeState.DOWN))
    scene.apply(*global_services.reconcile(scene.context).actions)
    scene.apply(SetNodeState("n2", NodeState.READY))
    assert created(scene) == ["n2"]
