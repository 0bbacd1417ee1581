"""Which tasks the reaper removes, and when."""

from orchestrator.control import task_reaper
from orchestrator.control.slots import new_task
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.task import TaskState
from orchestrator.state.actions import (
    ConfirmWithdrawal,
    CreateTask,
    MarkTaskLost,
    ReleaseEndpoint,
    RemoveNode,
    RemoveService,
    RemoveTask,
    SetDesiredState,
)
from tests.support.builders import Scene, make_node, make_running_task, make_spec


def a_history(scene: Scene, length: int) -> list[str]:
    """Create terminated tasks in one slot, and return their ids."""
    ids = []
    for _ in range(length):
        task = make_running_task(scene, "web-id", "n1")
        scene.report(task.id, TaskState.FAILED)
        scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
        ids.append(task.id)
    return ids


def a_scene(limit: int = 5) -> Scene:
    scene = Scene([make_node("n1")], ClusterSpec(task_history_limit=limit))
    scene.create(make_spec())
    return scene


def actions(scene: Scene) -> tuple[object, ...]:
    return task_reaper.reconcile(scene.context).actions


def test_the_history_limit_includes_the_running_task() -> None:
    scene = a_scene(limit=5)
    ids = a_history(scene, 6)
    make_running_task(scene, "web-id", "n1")
    assert actions(scene) == (RemoveTask(ids[0]), RemoveTask(ids[1]))


def test_the_latest_task_is_kept_regardless_of_the_limit() -> None:
    scene = a_scene(limit=0)
    ids = a_history(scene, 2)
    assert actions(scene) == (RemoveTask(ids[0]),)


def test_a_negative_limit_keeps_all_tasks() -> None:
    scene = a_scene(limit=-1)
    a_history(scene, 8)
    assert actions(scene) == ()


def test_tasks_of_a_removed_service_are_reaped_once_terminated() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(RemoveService("web-id"))
    assert actions(scene) == ()
    scene.report(task.id, TaskState.SHUTDOWN)
    assert actions(scene) == (RemoveTask(task.id),)


def test_a_failed_task_whose_container_still_runs_is_not_reaped() -> None:
    scene = a_scene(limit=1)
    task = make_running_task(scene, "web-id", "n1")
    scene.report(task.id, TaskState.FAILED, is_running_unhealthy=True)
    scene.apply(SetDesiredState(task.id, TaskState.SHUTDOWN))
    make_running_task(scene, "web-id", "n1")
    assert actions(scene) == ()
    scene.apply(ConfirmWithdrawal(task.id), ReleaseEndpoint(task.id))
    assert actions(scene) == ()
    scene.report(task.id, TaskState.FAILED)
    assert actions(scene) == (RemoveTask(task.id),)


def test_an_unassigned_task_is_shut_down_by_the_reaper() -> None:
    scene = a_scene()
    scene.apply(CreateTask(new_task(scene.state.service("web-id"), 1, lambda: "t1")))
    assert actions(scene) == ()
    scene.apply(SetDesiredState("t1", TaskState.SHUTDOWN))
    (lost,) = actions(scene)
    assert isinstance(lost, MarkTaskLost)
    assert lost.state is TaskState.SHUTDOWN


def test_tasks_of_a_removed_node_are_orphaned() -> None:
    scene = a_scene()
    task = make_running_task(scene, "web-id", "n1")
    scene.apply(RemoveNode("n1", force=True))
    assert actions(scene) == (MarkTaskLost(task.id, TaskState.ORPHANED, "node was removed"),)
