"""Restart policies, delays, and the start of prepared tasks."""

import pytest

from orchestrator.control import replicated, restart
from orchestrator.model.node import Availability, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig, RestartCondition, RestartPolicy
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import (
    AllocateTask,
    AssignTask,
    CreateTask,
    SetDesiredState,
    SetNodeState,
    UpdateNodeSpec,
    UpdateService,
)
from tests.support.builders import Scene, make_node, make_running_task, make_spec

ANY, ON_FAILURE, NONE = RestartCondition.ANY, RestartCondition.ON_FAILURE, RestartCondition.NONE


def a_scene(policy: RestartPolicy | None = None) -> tuple[Scene, Task]:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec(restart=policy))
    return scene, make_running_task(scene, "web-id", "n1")


def created(scene: Scene) -> list[Task]:
    return [action.task for action in restart.reconcile(scene.context).actions if isinstance(action, CreateTask)]


def run(scene: Scene) -> None:
    scene.apply(*restart.reconcile(scene.context).actions)


@pytest.mark.parametrize(
    ("condition", "ended", "restarts"),
    [
        (ANY, TaskState.COMPLETE, True),
        (ANY, TaskState.FAILED, True),
        (ON_FAILURE, TaskState.COMPLETE, False),
        (ON_FAILURE, TaskState.FAILED, True),
        (NONE, TaskState.FAILED, False),
        (NONE, TaskState.COMPLETE, False),
    ],
)
def test_condition(condition: RestartCondition, ended: TaskState, restarts: bool) -> None:
    scene, task = a_scene(RestartPolicy(condition))
    scene.report(task.id, ended)
    plan = restart.reconcile(scene.context)
    assert bool(created(scene)) is restarts
    assert SetDesiredState(task.id, TaskState.SHUTDOWN) in plan.actions


def test_the_replacement_is_prepared_immediately_and_started_after_the_delay() -> None:
    scene, task = a_scene(RestartPolicy(delay=5.0))
    scene.now += 100.0
    scene.report(task.id, TaskState.FAILED)
    run(scene)
    new = scene.state.tasks_of_service("web-id")[-1]
    assert new.desired_state is TaskState.READY
    assert restart.reconcile(scene.context).wake_at == scene.now + 5.0
    scene.now += 5.0
    assert restart.reconcile(scene.context).actions == (SetDesiredState(new.id, TaskState.RUNNING),)


def test_a_failing_preparation_is_retried_once_per_delay() -> None:
    scene, task = a_scene(RestartPolicy(delay=5.0))
    scene.now += 100.0
    first_failure = scene.now
    scene.report(task.id, TaskState.FAILED)
    run(scene)
    new = scene.state.tasks_of_service("web-id")[-1]
    scene.apply(AllocateTask(new.id, ()), AssignTask(new.id, "n1"))
    scene.now += 0.1
    scene.report(new.id, TaskState.REJECTED)
    plan = restart.reconcile(scene.context)
    assert (plan.actions, plan.wake_at) == ((), first_failure + 5.0)
    scene.now = first_failure + 5.0
    run(scene)
    assert scene.state.tasks_of_service("web-id")[-1].not_before == first_failure + 10.0


@pytest.mark.parametrize("how", ["down", "drained"])
def test_no_delay_if_the_node_is_down_or_drained(how: str) -> None:
    scene, task = a_scene()
    if how == "down":
        scene.apply(SetNodeState("n1", NodeState.DOWN))
    else:
        node = scene.state.node("n1")
        spec = type(node.spec)(node.spec.role, Availability.DRAIN)
        scene.apply(UpdateNodeSpec("n1", node.version, spec))
        scene.report(task.id, TaskState.FAILED)
    (new,) = created(scene)
    assert new.desired_state is TaskState.RUNNING


def test_a_node_failure_does_not_count_as_an_attempt() -> None:
    scene, task = a_scene(RestartPolicy(delay=0.0, max_attempts=1))
    scene.now += 1.0
    scene.report(task.id, TaskState.FAILED)
    run(scene)
    second = scene.state.tasks_of_service("web-id")[-1]
    scene.start_task(second.id, "n1")
    scene.apply(SetNodeState("n1", NodeState.DOWN))
    run(scene)
    third = scene.state.tasks_of_service("web-id")[-1]
    assert third.id != second.id
    assert third.restarts == second.restarts
    scene.apply(SetNodeState("n1", NodeState.READY))
    scene.start_task(third.id, "n1")
    scene.report(third.id, TaskState.FAILED)
    assert created(scene) == []


def test_another_version_starts_immediately_with_an_empty_restart_history() -> None:
    scene, task = a_scene(RestartPolicy(delay=5.0, max_attempts=3))
    scene.now += 100.0
    service = scene.state.service("web-id")
    container = replace(service.spec.task.container, image="web:2")
    spec = replace(service.spec, task=replace(service.spec.task, container=container))
    scene.apply(UpdateService("web-id", service.version, spec))
    scene.report(task.id, TaskState.FAILED)
    (new,) = created(scene)
    assert (new.spec_version, new.desired_state, new.restarts) == (
        scene.state.service("web-id").spec_version,
        TaskState.RUNNING,
        (),
    )


def test_attempts_never_expire_without_a_window() -> None:
    scene, task = a_scene(RestartPolicy(delay=0.0, max_attempts=2))
    for _ in range(2):
        scene.now += 1000.0
        scene.report(task.id, TaskState.FAILED)
        run(scene)
        task = scene.state.tasks_of_service("web-id")[-1]
        scene.start_task(task.id, "n1")
    scene.now += 1000.0
    scene.report(task.id, TaskState.FAILED)
    assert created(scene) == []


def test_attempts_outside_the_window_do_not_count() -> None:
    scene, task = a_scene(RestartPolicy(delay=0.0, max_attempts=1, window=60.0))
    for _ in range(3):
        scene.now += 61.0
        scene.report(task.id, TaskState.FAILED)
        run(scene)
        task = scene.state.tasks_of_service("web-id")[-1]
        scene.start_task(task.id, "n1")
    scene.now += 59.0
    scene.report(task.id, TaskState.FAILED)
    assert created(scene) == []


def test_a_slot_that_will_not_restart_counts_as_filled() -> None:
    scene, task = a_scene(RestartPolicy(NONE))
    scene.report(task.id, TaskState.COMPLETE)
    run(scene)
    assert replicated.reconcile(scene.context).actions == ()


@pytest.mark.parametrize("ports", [(), (PortConfig(80, 8080),)], ids=["stop-first", "published"])
def test_the_replacement_of_an_unhealthy_task_waits_for_its_exit_unless_ports_are_published(
    ports: tuple[PortConfig, ...],
) -> None:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec(ports=ports))
    task = make_running_task(scene, "web-id", "n1")
    scene.report(task.id, TaskState.FAILED, is_running_unhealthy=True)
    run(scene)
    new = scene.state.tasks_of_service("web-id")[-1]
    scene.apply(AllocateTask(new.id, ()), AssignTask(new.id, "n2"))
    scene.now += 5.0
    start = (SetDesiredState(new.id, TaskState.RUNNING),)
    assert restart.reconcile(scene.context).actions == (start if ports else ())
    scene.report(task.id, TaskState.FAILED)
    assert restart.reconcile(scene.context).actions == start


def test_nothing_waits_for_an_unhealthy_task_of_a_dead_node() -> None:
    scene, task = a_scene()
    scene.report(task.id, TaskState.FAILED, is_running_unhealthy=True)
    run(scene)
    new = scene.state.tasks_of_service("web-id")[-1]
    scene.now += 5.0
    scene.apply(SetNodeState("n1", NodeState.DOWN))
    assert restart.reconcile(scene.context).actions == (SetDesiredState(new.id, TaskState.RUNNING),)


def test_a_refilled_slot_waits_for_its_previous_task() -> None:
    scene, task = a_scene()
    scene.apply(SetDesiredState(task.id, TaskState.REMOVE))
    scene.apply(*replicated.reconcile(scene.context).actions)
    new = scene.state.tasks_of_service("web-id")[-1]
    assert (new.slot, new.desired_state) == (task.slot, TaskState.READY)
    assert restart.reconcile(scene.context).actions == ()
    scene.report(task.id, TaskState.SHUTDOWN)
    assert restart.reconcile(scene.context).actions == (SetDesiredState(new.id, TaskState.RUNNING),)
