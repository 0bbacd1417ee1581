"""Eviction from drained, relabelled and shrunken nodes, and its order relative to the replacement."""

import pytest

from orchestrator.control import constraint_enforcer, global_services, restart
from orchestrator.model.container import ContainerSpec, Mount
from orchestrator.model.network import Network
from orchestrator.model.node import Availability
from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    NetworkReference,
    Placement,
    PortConfig,
    Resources,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
    UpdateOrder,
)
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import (
    AllocateTask,
    AssignTask,
    CreateNetwork,
    CreateTask,
    SetDesiredState,
    SetNodeDescription,
    SetPendingReason,
    UpdateNodeSpec,
)
from tests.support.builders import Scene, make_node, make_running_task, make_spec


def a_drain(spec: ServiceSpec | None = None) -> tuple[Scene, Task]:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(spec or make_spec())
    task = make_running_task(scene, "web-id", "n1")
    set_availability(scene, "n1", Availability.DRAIN)
    return scene, task


def set_availability(scene: Scene, node_id: str, availability: Availability) -> None:
    node = scene.state.node(node_id)
    scene.apply(UpdateNodeSpec(node_id, node.version, replace(node.spec, availability=availability)))


def step(scene: Scene) -> tuple[object, ...]:
    plan = constraint_enforcer.reconcile(scene.context)
    scene.apply(*plan.actions)
    return plan.actions


def replacement(scene: Scene) -> Task:
    return scene.state.tasks_of_service("web-id")[-1]


START_FIRST = UpdateConfig(order=UpdateOrder.START_FIRST)
PUBLISHED = (PortConfig(80, 8080),)
DATA = TaskSpec(ContainerSpec("db:1", mounts=(Mount("volume", "/data", "data"),)))


@pytest.mark.parametrize(
    "spec",
    [
        make_spec(ports=PUBLISHED),
        make_spec(update=START_FIRST),
        replace(make_spec(update=START_FIRST), task=DATA),
        replace(make_spec(replicas=3, ports=PUBLISHED), task=DATA),
    ],
    ids=["published", "start-first", "start-first with data", "published with shared data"],
)
def test_the_old_task_is_stopped_once_its_replacement_serves(spec: ServiceSpec) -> None:
    scene, task = a_drain(spec)
    (create,) = step(scene)
    assert isinstance(create, CreateTask)
    assert create.task.desired_state is TaskState.RUNNING
    assert step(scene) == ()
    new = replacement(scene)
    scene.apply(AllocateTask(new.id, ()), AssignTask(new.id, "n2"))
    scene.report(new.id, TaskState.STARTING)
    assert step(scene) == ()
    scene.report(new.id, TaskState.RUNNING)
    assert step(scene) == (SetDesiredState(task.id, TaskState.SHUTDOWN),)


@pytest.mark.parametrize(
    "spec",
    [make_spec(), replace(make_spec(ports=PUBLISHED), task=DATA)],
    ids=["stop-first", "published with data of its own"],
)
def test_a_task_that_may_not_overlap_terminates_before_its_replacement_starts(spec: ServiceSpec) -> None:
    scene, task = a_drain(spec)
    (create,) = step(scene)
    assert isinstance(create, CreateTask)
    new_id = create.task.id
    scene.apply(AllocateTask(new_id, ()), AssignTask(new_id, "n2"))
    assert step(scene) == ()
    scene.report(new_id, TaskState.READY)
    assert step(scene) == (SetDesiredState(task.id, TaskState.SHUTDOWN),)
    assert restart.reconcile(scene.context).actions == ()
    scene.report(task.id, TaskState.SHUTDOWN)
    assert restart.reconcile(scene.context).actions == (SetDesiredState(new_id, TaskState.RUNNING),)


def test_the_last_serving_task_is_kept_until_a_replacement_serves() -> None:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.apply(CreateNetwork(Network("net1", "back", "10.1.0.0/24", 5000)))
    scene.create(make_spec(replicas=2, networks=(NetworkReference("net1"),)))
    first, second = (make_running_task(scene, "web-id", "n1", slot=slot) for slot in (1, 2))
    set_availability(scene, "n1", Availability.DRAIN)
    new = [action.task.id for action in step(scene) if isinstance(action, CreateTask)]
    for new_id in new:
        scene.apply(AllocateTask(new_id, ()), AssignTask(new_id, "n2"))
        scene.report(new_id, TaskState.READY)
    assert step(scene) == (SetDesiredState(first.id, TaskState.SHUTDOWN),)
    scene.report(first.id, TaskState.SHUTDOWN)
    scene.apply(*restart.reconcile(scene.context).actions)
    assert step(scene) == ()
    scene.report(new[0], TaskState.RUNNING)
    assert step(scene) == (SetDesiredState(second.id, TaskState.SHUTDOWN),)


def test_the_old_task_is_stopped_if_no_other_node_is_eligible() -> None:
    scene, task = a_drain()
    set_availability(scene, "n2", Availability.PAUSE)
    step(scene)
    new = replacement(scene)
    scene.apply(AllocateTask(new.id, ()))
    assert step(scene) == ()
    scene.apply(SetPendingReason(new.id, "no suitable node (2 nodes not available for new tasks)"))
    assert step(scene) == (SetDesiredState(task.id, TaskState.SHUTDOWN),)


def test_a_stale_scheduling_failure_does_not_stop_the_old_task() -> None:
    """Found by simulation: a node became ready in the batch that acted on an earlier scheduling failure."""
    scene, _ = a_drain()
    step(scene)
    new = replacement(scene)
    scene.apply(AllocateTask(new.id, ()), SetPendingReason(new.id, "no suitable node"))
    assert step(scene) == ()


def test_a_failed_replacement_is_retried_after_the_restart_delay() -> None:
    scene, _ = a_drain()
    step(scene)
    new = replacement(scene)
    scene.apply(AllocateTask(new.id, ()), AssignTask(new.id, "n2"))
    scene.report(new.id, TaskState.REJECTED)
    plan = constraint_enforcer.reconcile(scene.context)
    assert (plan.actions, plan.wake_at) == ((), scene.now + 5.0)
    scene.now += 5.0
    (create,) = constraint_enforcer.reconcile(scene.context).actions
    assert isinstance(create, CreateTask)


def test_a_paused_node_keeps_its_tasks() -> None:
    scene, _ = a_drain()
    set_availability(scene, "n1", Availability.PAUSE)
    assert step(scene) == ()


def test_a_task_that_is_never_to_be_restarted_is_only_stopped() -> None:
    scene, task = a_drain(make_spec(restart=RestartPolicy(RestartCondition.NONE)))
    assert step(scene) == (SetDesiredState(task.id, TaskState.SHUTDOWN),)


def test_a_changed_label_moves_the_task() -> None:
    scene = Scene([make_node("n1", labels={"zone": "a"}), make_node("n2", labels={"zone": "a"})])
    scene.create(make_spec(placement=Placement(("node.labels.zone==a",))))
    make_running_task(scene, "web-id", "n1")
    assert step(scene) == ()
    node = scene.state.node("n1")
    scene.apply(UpdateNodeSpec("n1", node.version, replace(node.spec, labels=(("zone", "b"),))))
    (create,) = step(scene)
    assert isinstance(create, CreateTask)


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_a_paused_node_that_is_relabelled_keeps_its_tasks(mode: ServiceMode) -> None:
    scene = Scene([make_node("n1", labels={"zone": "a"}), make_node("n2", labels={"zone": "a"})])
    scene.create(make_spec(placement=Placement(("node.labels.zone==a",)), mode=mode))
    task = make_running_task(scene, "web-id", "n1", slot="n1" if mode is ServiceMode.GLOBAL else 1)
    set_availability(scene, "n1", Availability.PAUSE)
    node = scene.state.node("n1")
    scene.apply(UpdateNodeSpec("n1", node.version, replace(node.spec, labels=(("zone", "b"),))))
    for decide in (constraint_enforcer.reconcile, global_services.reconcile):
        scene.apply(*decide(scene.context).actions)
    assert scene.state.task(task.id).is_desired
    set_availability(scene, "n1", Availability.ACTIVE)
    actions = (*constraint_enforcer.reconcile(scene.context).actions, *global_services.reconcile(scene.context).actions)
    assert actions != ()


def test_a_node_with_less_memory_evicts_only_the_tasks_that_do_not_fit() -> None:
    scene = Scene([make_node("n1", resources=Resources(4_000_000_000, 8 << 30)), make_node("n2")])
    scene.create(make_spec(replicas=2, reservations=Resources(0, 3 << 30)))
    first, second = (make_running_task(scene, "web-id", "n1", slot=slot) for slot in (1, 2))
    assert step(scene) == ()
    node = scene.state.node("n1")
    smaller = replace(node.description, resources=Resources(4_000_000_000, 4 << 30))
    scene.apply(SetNodeDescription("n1", smaller, node.address))
    (create,) = step(scene)
    assert isinstance(create, CreateTask)
    assert create.task.slot == second.slot
    scene.apply(AllocateTask(create.task.id, ()), AssignTask(create.task.id, "n2"))
    scene.report(create.task.id, TaskState.READY)
    assert step(scene) == (SetDesiredState(second.id, TaskState.SHUTDOWN),)
    assert scene.state.task(first.id).is_live


def test_a_pending_global_task_evicts_no_other_task() -> None:
    scene = Scene([make_node("n1", resources=Resources(4_000_000_000, 8 << 30)), make_node("n2")])
    most = Resources(0, 5 << 30)
    scene.create(make_spec(reservations=most))
    make_running_task(scene, "web-id", "n1")
    scene.create(make_spec("agent", mode=ServiceMode.GLOBAL, replicas=None, reservations=most))
    scene.apply(*global_services.reconcile(scene.context).actions)
    assert [task.status.state for task in scene.state.tasks_on_node("n1")] == [TaskState.RUNNING, TaskState.NEW]
    assert step(scene) == ()
