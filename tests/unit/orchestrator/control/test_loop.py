"""How the control loop merges plans into one batch."""

import pytest

from orchestrator.control.loop import MAX_PASSES, Reconciler, reconcile
from orchestrator.control.plan import Plan, ReconcileContext, earliest, merged
from orchestrator.control.slots import new_task
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.model.task import TaskState
from orchestrator.state.actions import (
    CreateTask,
    RemoveTask,
    ReportTaskStatus,
    SetNodeState,
    SetPendingReason,
    UpdateService,
)
from tests.support.builders import Scene, make_node, make_running_task, make_spec


def test_one_batch_carries_tasks_from_creation_to_their_nodes() -> None:
    scene = Scene([make_node("n1"), make_node("n2")])
    scene.create(make_spec(replicas=3, ports=(PortConfig(80),)))
    scene.apply(*reconcile(scene.context).actions)
    states = [task.status.state for task in scene.state.tasks.values()]
    assert states == [TaskState.ASSIGNED] * 3
    assert reconcile(scene.context).actions == ()


def test_reconcile_does_not_modify_the_state() -> None:
    scene = Scene([make_node("n1")])
    scene.create(make_spec())
    index, tasks = scene.state.index, dict(scene.state.tasks)
    reconcile(scene.context)
    assert (scene.state.index, dict(scene.state.tasks)) == (index, tasks)


def test_later_controllers_see_the_actions_of_earlier_ones() -> None:
    scene = Scene([make_node("n1")])
    service = scene.create(make_spec())

    def create(context: ReconcileContext) -> Plan:
        return Plan() if context.state.tasks else Plan((CreateTask(new_task(service, 1, lambda: "t1")),))

    def explain(context: ReconcileContext) -> Plan:
        missing = [t for t in context.state.tasks.values() if not t.status.error]
        return Plan(tuple(SetPendingReason(t.id, "seen") for t in missing), wake_at=7.0)

    plan = reconcile(scene.context, (create, explain))
    assert [type(action).__name__ for action in plan.actions] == ["CreateTask", "SetPendingReason"]
    assert plan.wake_at == 7.0


def test_a_controller_with_rejected_actions_does_not_block_the_others() -> None:
    scene = Scene([make_node("n1")])
    service = scene.create(make_spec())

    def invalid(context: ReconcileContext) -> Plan:
        return Plan((CreateTask(new_task(service, 1, lambda: "half")), RemoveTask("unknown")), wake_at=7.0)

    def create(context: ReconcileContext) -> Plan:
        return Plan() if context.state.tasks else Plan((CreateTask(new_task(service, 1, lambda: "t1")),))

    plan = reconcile(scene.context, (invalid, create))
    assert plan.actions == (CreateTask(new_task(service, 1, lambda: "t1")),)
    assert plan.errors == (f"{__name__}: task unknown not found",)
    assert plan.wake_at == 7.0


def test_a_controller_that_never_converges_does_not_hang_the_leader() -> None:
    scene = Scene([make_node("n1")])
    scene.create(make_spec())
    numbers = iter(range(1000))

    def never_converges(context: ReconcileContext) -> Plan:
        service = context.state.service("web-id")
        return Plan((CreateTask(new_task(service, 1, lambda: f"t{next(numbers)}")),))

    plan = reconcile(scene.context, (never_converges,))
    assert (len(plan.actions), plan.wake_at) == (MAX_PASSES, scene.now)


def test_the_incremental_reconciler_detects_changes_and_timeouts() -> None:
    scene = Scene([make_node("n1")])
    scene.apply(*reconcile(scene.context).actions)
    scene.record_heartbeats()
    reconciler = Reconciler()
    assert reconciler(scene.context).actions == ()
    scene.now += 1.0
    scene.record_heartbeats()
    assert reconciler(scene.context).actions == ()
    scene.create(make_spec())
    assert reconciler(scene.context).actions != ()
    scene.apply(*reconciler(scene.context).actions)
    assert reconciler(scene.context).actions == ()
    scene.now += 15.0
    assert isinstance(reconciler(scene.context).actions[0], SetNodeState)


def test_merged_and_earliest() -> None:
    action = SetPendingReason("t", "e")
    assert merged([Plan((action,)), Plan(wake_at=3.0), Plan((action,), 2.0)]) == Plan((action, action), 2.0)
    assert earliest((None, 4.0, 2.0)) == 2.0
    assert earliest((None, None)) is None


def test_a_new_task_inherits_the_listening_ports_of_the_last_ready_task() -> None:
    scene = Scene([make_node("n1")])
    service = scene.create(make_spec(replicas=3))
    for number, port in enumerate((80, 8080), 1):
        scene.now += 1
        task = make_running_task(scene, service.id, "n1", number)
        scene.apply(ReportTaskStatus(task.id, task.status.with_listening_ports([port])))
    scene.apply(*reconcile(scene.context).actions)
    (fresh,) = (task for task in scene.state.tasks.values() if not task.running_since)
    assert fresh.status.state is TaskState.ASSIGNED
    assert fresh.status.listening_ports == (8080,)


@pytest.mark.parametrize(
    ("listening_ports", "closed_ports", "known"),
    [
        pytest.param([8080], [], ((80, 8080), ()), id="clients of port 8000 are now sent to port 80"),
        pytest.param([3306], [8080], ((3306,), (80,)), id="port 8000 had no listener"),
        pytest.param([], [], ((80, 8080), ()), id="an earlier version waited for all published ports"),
        pytest.param([], [8080], ((), (80,)), id="a task that listens nowhere"),
    ],
)
@pytest.mark.parametrize("ending", [None, TaskState.COMPLETE, TaskState.FAILED])
def test_expected_ports_follow_a_changed_target_of_a_published_port(
    listening_ports: list[int],
    closed_ports: list[int],
    known: tuple[tuple[int, ...], tuple[int, ...]],
    ending: TaskState | None,
) -> None:
    scene = Scene([make_node("n1")])
    service = scene.create(make_spec(replicas=2, ports=(PortConfig(8080, 8000),)))
    task = make_running_task(scene, service.id, "n1", 1)
    status = task.status.with_listening_ports(listening_ports, closed_ports)
    if ending:
        status = replace(status, state=ending, error="exit 1" if ending is TaskState.FAILED else "")
    scene.apply(ReportTaskStatus(task.id, status))
    spec = make_spec(replicas=2, ports=(PortConfig(80, 8000),))
    scene.apply(UpdateService(service.id, scene.state.service(service.id).version, spec))
    scene.apply(*reconcile(scene.context).actions)
    fresh = [task for task in scene.state.tasks.values() if not task.running_since]
    assert {(task.status.listening_ports, task.status.closed_ports) for task in fresh} == {known}


def test_known_ports_survive_when_only_tasks_that_never_ran_remain() -> None:
    scene = Scene([make_node("n1")])
    service = scene.create(make_spec(replicas=2, ports=(PortConfig(8080, 8000), PortConfig(8443, 443))))
    failing = new_task(service, 1, lambda: "t1")
    inherited = failing.status.with_listening_ports([8080], closed_ports=[8443])
    scene.apply(CreateTask(replace(failing, status=inherited)))
    scene.apply(*reconcile(scene.context).actions)
    (fresh,) = (task for task in scene.state.tasks.values() if task.id != "t1")
    assert (fresh.status.listening_ports, fresh.status.closed_ports) == ((8080,), (8443,))


def test_the_first_tasks_have_all_published_ports_marked_as_unserved() -> None:
    scene = Scene([make_node("n1")])
    scene.create(make_spec(ports=(PortConfig(8080, 8000), PortConfig(53, 53, "udp"))))
    scene.apply(*reconcile(scene.context).actions)
    (first,) = scene.state.tasks.values()
    assert (first.status.listening_ports, first.status.closed_ports) == ((), (8080,))
