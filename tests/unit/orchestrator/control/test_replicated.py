"""Scaling a replicated service: which slots are filled, and which are removed first."""

from orchestrator.control import replicated
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service
from orchestrator.model.task import TaskState
from orchestrator.state.actions import CreateTask, SetDesiredState, UpdateService
from tests.support.builders import Scene, make_node, make_running_task, make_spec


def a_scene(replicas: int) -> Scene:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec(replicas=replicas))
    return scene


def scale(scene: Scene, replicas: int) -> Service:
    service = scene.state.service("web-id")
    scene.apply(UpdateService(service.id, service.version, replace(service.spec, replicas=replicas)))
    return scene.state.service("web-id")


def removed_slots(scene: Scene) -> list[int]:
    plan = replicated.reconcile(scene.context)
    return [scene.state.task(a.task_id).slot for a in plan.actions if isinstance(a, SetDesiredState)]


def test_fills_the_lowest_free_slots() -> None:
    scene = a_scene(4)
    make_running_task(scene, "web-id", "n1", slot=1)
    make_running_task(scene, "web-id", "n1", slot=3)
    plan = replicated.reconcile(scene.context)
    assert [a.task.slot for a in plan.actions if isinstance(a, CreateTask)] == [2, 4]


def test_no_actions_when_all_slots_are_filled() -> None:
    scene = a_scene(2)
    scene.apply(*replicated.reconcile(scene.context).actions)
    assert replicated.reconcile(scene.context).actions == ()


def test_scale_down_removes_non_running_tasks_first() -> None:
    scene = a_scene(3)
    waiting = make_running_task(scene, "web-id", "n1", slot=1)
    scene.report(waiting.id, TaskState.FAILED)
    for slot in (2, 3):
        make_running_task(scene, "web-id", f"n{slot - 1}", slot)
    scale(scene, 2)
    assert removed_slots(scene) == [1]


def test_scale_down_keeps_nodes_balanced() -> None:
    scene = a_scene(3)
    for slot, node_id in ((1, "n1"), (2, "n1"), (3, "n2")):
        make_running_task(scene, "web-id", node_id, slot)
    scale(scene, 2)
    assert removed_slots(scene) == [2]


def test_scale_down_removes_the_highest_slot_on_a_tie() -> None:
    scene = a_scene(4)
    for slot, node_id in ((1, "n1"), (2, "n2"), (3, "n1"), (4, "n2")):
        make_running_task(scene, "web-id", node_id, slot)
    scale(scene, 3)
    assert removed_slots(scene) == [4]
    scale(scene, 0)
    assert removed_slots(scene) == [1, 2, 3, 4]


def test_a_vacated_slot_is_reused() -> None:
    scene = a_scene(1)
    make_running_task(scene, "web-id", "n1", slot=1)
    scale(scene, 0)
    scene.apply(*replicated.reconcile(scene.context).actions)
    scale(scene, 1)
    plan = replicated.reconcile(scene.context)
    assert [a.task.slot for a in plan.actions if isinstance(a, CreateTask)] == [1]


def test_a_duplicate_task_in_a_slot_is_stopped() -> None:
    scene = a_scene(1)
    keeps = make_running_task(scene, "web-id", "n1", slot=1)
    double = make_running_task(scene, "web-id", "n2", slot=1)
    scene.report(keeps.id, TaskState.RUNNING)
    plan = replicated.reconcile(scene.context)
    assert plan.actions == (SetDesiredState(double.id, TaskState.SHUTDOWN),)
