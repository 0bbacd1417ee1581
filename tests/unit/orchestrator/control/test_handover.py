"""When a host that is shutting down may power off."""

import pytest

from orchestrator.control.node_liveness import is_drain_complete
from orchestrator.control.slots import new_task
from orchestrator.model.task import TaskState
from orchestrator.state.actions import AllocateTask, AssignTask, CreateTask, SetDesiredState, SetPendingReason
from tests.support.builders import Scene, make_node, make_running_task, make_spec


def a_scene_with_a_successor() -> Scene:
    """The old task on n1 has terminated, and the task "new" replaces it."""
    scene = Scene([make_node("n1"), make_node("n2")])
    service = scene.create(make_spec())
    old = make_running_task(scene, service.id, "n1")
    new = new_task(service, 1, lambda: "new")
    scene.apply(CreateTask(new), AllocateTask("new", ()))
    scene.apply(SetDesiredState(old.id, TaskState.SHUTDOWN))
    assert not is_drain_complete(scene.state, scene.state.node("n1"))
    scene.report(old.id, TaskState.SHUTDOWN)
    return scene


@pytest.mark.parametrize(
    ("state", "expected"),
    [(TaskState.READY, False), (TaskState.STARTING, False), (TaskState.RUNNING, True), (TaskState.FAILED, True)],
)
def test_handover_waits_until_the_successor_runs_or_has_failed(state: TaskState, expected: bool) -> None:
    scene = a_scene_with_a_successor()
    scene.apply(AssignTask("new", "n2"))
    scene.report("new", state)
    assert is_drain_complete(scene.state, scene.state.node("n1")) is expected


def test_handover_does_not_wait_for_an_unschedulable_task() -> None:
    scene = a_scene_with_a_successor()
    assert not is_drain_complete(scene.state, scene.state.node("n1"))
    scene.apply(SetPendingReason("new", "no suitable node"))
    assert is_drain_complete(scene.state, scene.state.node("n1"))
