"""The updater, step by step, on one service whose task states the test controls."""

import pytest

from orchestrator.control import rolling_update
from orchestrator.control.rolling_update import STEPS, Phase
from orchestrator.model.node import Availability
from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    DEFAULT_RESTART_DELAY_S,
    FailureAction,
    Placement,
    PortConfig,
    PublishMode,
    Resources,
    ServiceMode,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
)
from orchestrator.model.task import EndpointState, TaskState
from orchestrator.model.zero_loss import DEFAULT_DEREGISTRATION_DELAY_S
from orchestrator.state.actions import AddNode, RemoveService, RollbackService, UpdateNodeSpec, UpdateService
from tests.support.builders import Scene, make_node, make_spec
from tests.unit.orchestrator.control.rollout import Rollout, state_of


def test_every_phase_and_order_has_a_step() -> None:
    assert set(STEPS) == {(phase, order) for phase in Phase for order in UpdateOrder}


def test_stop_first_prepares_the_new_task_before_it_withdraws_the_old() -> None:
    rollout = Rollout(UpdateConfig())
    old_version = rollout.service.spec_version
    rollout.update()
    new, old = rollout.task_in_slot(1), rollout.task_in_slot(1, old_version)
    assert (new.desired_state, old.desired_state) == (TaskState.READY, TaskState.RUNNING)
    rollout.report(new, TaskState.READY)
    assert rollout.task_in_slot(1, old_version).endpoint is EndpointState.RELEASED
    assert rollout.task_in_slot(1).desired_state is TaskState.READY
    rollout.report(old, TaskState.SHUTDOWN)
    assert rollout.task_in_slot(1).desired_state is TaskState.RUNNING


def test_start_first_withdraws_the_old_task_only_when_the_new_one_runs() -> None:
    rollout = Rollout(UpdateConfig(order=UpdateOrder.START_FIRST))
    old_version = rollout.service.spec_version
    rollout.update()
    assert rollout.task_in_slot(1).desired_state is TaskState.RUNNING
    rollout.report(rollout.task_in_slot(1), TaskState.STARTING)
    assert rollout.task_in_slot(1, old_version).is_desired
    rollout.report(rollout.task_in_slot(1), TaskState.RUNNING)
    assert not rollout.task_in_slot(1, old_version).is_desired


@pytest.mark.parametrize(("parallelism", "expected"), [(1, 1), (2, 2), (0, 3)])
def test_parallelism_limits_the_slots_in_progress(parallelism: int, expected: int) -> None:
    rollout = Rollout(UpdateConfig(parallelism=parallelism))
    rollout.update()
    assert sum(task.spec_version == rollout.service.spec_version for task in rollout.tasks()) == expected


def test_stop_first_keeps_one_old_task_until_a_new_one_serves() -> None:
    rollout = Rollout(UpdateConfig(parallelism=0), ports=(PortConfig(80, 8080),))
    old_version = rollout.service.spec_version
    rollout.update()
    for slot in (1, 2, 3):
        rollout.report(rollout.task_in_slot(slot), TaskState.READY)
    assert [rollout.task_in_slot(slot, old_version).is_live for slot in (1, 2, 3)] == [False, False, True]

    rollout.replace_slot(1, old_version)

    assert not rollout.task_in_slot(3, old_version).is_live


def test_the_next_slot_waits_for_the_delay() -> None:
    rollout = Rollout(UpdateConfig(delay=10.0))
    old_version = rollout.service.spec_version
    rollout.update()
    rollout.replace_slot(1, old_version)
    assert rollout.settle() == rollout.scene.now + 10.0
    rollout.wait(9.9)
    assert len(rollout.tasks()) == 4
    rollout.wait(0.1)
    assert len(rollout.tasks()) == 5


def test_completes_one_monitor_after_the_last_slot() -> None:
    rollout = Rollout(UpdateConfig(monitor=5.0))
    old_version = rollout.service.spec_version
    rollout.update()
    for slot in (1, 2, 3):
        rollout.replace_slot(slot, old_version)
    rollout.wait(4.9)
    assert state_of(rollout) is UpdateState.UPDATING
    rollout.wait(0.1)
    status = rollout.service.update_status
    assert status is not None
    assert (status.state, status.message) == (UpdateState.COMPLETED, "update completed")
    assert status.completed_at == rollout.scene.now


def test_reverting_an_update_keeps_the_tasks_that_were_not_replaced() -> None:
    rollout = Rollout(UpdateConfig())
    old_version = rollout.service.spec_version
    untouched = [rollout.task_in_slot(slot).id for slot in (2, 3)]
    rollout.update()
    rollout.replace_slot(1, old_version)
    rollout.update("web:1")
    assert rollout.service.spec_version == old_version
    rollout.run_agents()
    running = [task for task in rollout.tasks() if task.is_live]
    assert {task.spec.container.image for task in running} == {"web:1"}
    assert [rollout.task_in_slot(slot).id for slot in (2, 3)] == untouched


def images(rollout: Rollout) -> list[str]:
    """The image on each node, ordered by node id."""
    live = [task for task in rollout.tasks() if task.is_live]
    return [task.spec.container.image for task in sorted(live, key=lambda task: task.node_id)]


def set_availability(rollout: Rollout, availability: Availability, node_id: str = "n1") -> None:
    node = rollout.scene.state.node(node_id)
    rollout.scene.apply(UpdateNodeSpec(node_id, node.version, replace(node.spec, availability=availability)))
    rollout.settle()


@pytest.mark.parametrize("order", UpdateOrder)
@pytest.mark.parametrize("parallelism", [0, 1, 2])
def test_an_update_skips_a_paused_node_until_it_is_active_again(order: UpdateOrder, parallelism: int) -> None:
    rollout = Rollout(UpdateConfig(order=order, parallelism=parallelism, monitor=0.0), mode=ServiceMode.GLOBAL)

    set_availability(rollout, Availability.PAUSE)
    rollout.update()
    rollout.run_agents()
    rollout.wait(1.0)
    assert images(rollout) == ["web:1", "web:2", "web:2"]
    assert state_of(rollout) is UpdateState.COMPLETED

    set_availability(rollout, Availability.ACTIVE)
    rollout.run_agents()
    rollout.wait(1.0)
    assert images(rollout) == ["web:2"] * 3
    assert state_of(rollout) is UpdateState.COMPLETED


def test_a_node_that_was_paused_after_a_failed_attempt_is_retried() -> None:
    config = UpdateConfig(parallelism=0, order=UpdateOrder.START_FIRST, failure_action=FailureAction.CONTINUE)
    rollout = Rollout(config, mode=ServiceMode.GLOBAL)
    rollout.update()
    (attempt,) = (task for task in rollout.tasks() if task.node_id == "n1" and task.spec.container.image == "web:2")
    rollout.report(attempt, TaskState.FAILED)
    set_availability(rollout, Availability.PAUSE)
    rollout.run_agents()
    assert images(rollout) == ["web:1", "web:2", "web:2"]
    assert state_of(rollout) is UpdateState.COMPLETED

    set_availability(rollout, Availability.ACTIVE)
    rollout.wait(DEFAULT_RESTART_DELAY_S)
    rollout.run_agents()
    assert images(rollout) == ["web:2"] * 3
    assert state_of(rollout) is UpdateState.COMPLETED


def test_a_cancelled_drain_does_not_block_the_update() -> None:
    rollout = Rollout(UpdateConfig(monitor=0.0))
    old_version = rollout.service.spec_version
    rollout.update()
    rollout.replace_slot(1, old_version)
    updated = rollout.task_in_slot(1)
    set_availability(rollout, Availability.DRAIN, updated.node_id)
    assert rollout.task_in_slot(1).desired_state is TaskState.READY, "the drain prepares no replacement"
    set_availability(rollout, Availability.ACTIVE, updated.node_id)
    rollout.run_agents()
    rollout.wait(1.0)
    assert state_of(rollout) is UpdateState.COMPLETED
    assert [task.id for task in rollout.tasks() if task.slot == 1 and task.is_live] == [updated.id]


def relabel(rollout: Rollout) -> None:
    """Start another update that does not change the task template."""
    rollout.scene.now += 1.0
    spec = replace(rollout.service.spec, labels=(("team", "shop"),))
    rollout.scene.apply(UpdateService("web-id", rollout.service.version, spec))
    rollout.settle()


def updated_slots(rollout: Rollout) -> list[int]:
    """Slots with a task of the new version."""
    return [task.slot for task in rollout.tasks() if task.spec_version == rollout.service.spec_version]


def test_a_starting_task_of_an_earlier_update_counts_as_in_progress() -> None:
    rollout = Rollout(UpdateConfig())
    old_version = rollout.service.spec_version
    rollout.update()
    rollout.report(rollout.task_in_slot(1), TaskState.READY)
    rollout.report(rollout.task_in_slot(1, old_version), TaskState.SHUTDOWN)
    relabel(rollout)
    assert updated_slots(rollout) == [1]
    rollout.report(rollout.task_in_slot(1), TaskState.RUNNING)
    assert updated_slots(rollout) == [1, 2]


def test_a_task_of_an_earlier_update_that_waits_for_a_host_port_counts_as_in_progress() -> None:
    rollout = Rollout(UpdateConfig(), ports=(PortConfig(80, 8080, publish_mode=PublishMode.HOST),))
    old_version = rollout.service.spec_version
    rollout.update()
    assert not rollout.task_in_slot(1, old_version).is_desired
    assert rollout.task_in_slot(1).status.state is TaskState.PENDING
    relabel(rollout)
    assert updated_slots(rollout) == [1]


def test_a_newer_spec_supersedes_the_update_without_leaving_duplicates() -> None:
    rollout = Rollout(UpdateConfig())
    first_version = rollout.service.spec_version
    rollout.update("web:2")
    second = rollout.task_in_slot(1)
    rollout.update("web:3")
    assert not rollout.scene.state.task(second.id).is_desired
    rollout.replace_slot(1, first_version)
    assert [task.spec_version for task in rollout.tasks() if task.slot == 1 and task.is_live] == [
        rollout.service.spec_version
    ]


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_a_blocked_start_first_update_continues_after_switching_to_stop_first(mode: ServiceMode) -> None:
    port = PortConfig(80, 8080, publish_mode=PublishMode.HOST)
    rollout = Rollout(UpdateConfig(order=UpdateOrder.START_FIRST), ports=(port,), mode=mode)
    rollout.update()
    rollout.run_agents()
    new = [task for task in rollout.tasks() if task.spec_version == rollout.service.spec_version]
    assert [task.status.state for task in new] == [TaskState.PENDING]
    assert "host-mode port already in use" in new[0].status.error

    stop_first = replace(rollout.service.spec, update=UpdateConfig(monitor=0.0))
    rollout.scene.apply(UpdateService("web-id", rollout.service.version, stop_first))
    rollout.settle()
    for _ in range(3):
        rollout.wait(DEFAULT_DEREGISTRATION_DELAY_S)
        rollout.run_agents()
    rollout.wait(1.0)

    assert state_of(rollout) is UpdateState.COMPLETED
    live = [task for task in rollout.tasks() if task.is_live]
    assert {task.spec_version for task in live} == {rollout.service.spec_version}
    assert len(live) == 3


def test_an_update_without_tasks_completes_immediately() -> None:
    rollout = Rollout(UpdateConfig(), replicas=0)
    rollout.update()
    assert rollout.service.update_status is None


def test_no_actions_without_an_update() -> None:
    assert rolling_update.reconcile(Scene([make_node("n1")]).context).actions == ()


def test_a_rollback_uses_the_rollback_config() -> None:
    rollback = UpdateConfig(parallelism=2, delay=30.0, order=UpdateOrder.START_FIRST)
    rollout = Rollout(UpdateConfig(monitor=0.0), rollback=rollback)
    first_version = rollout.service.spec_version
    rollout.update()
    rollout.run_agents()
    rollout.wait(1.0)
    assert state_of(rollout) is UpdateState.COMPLETED

    rollout.scene.apply(RollbackService("web-id", rollout.service.version))
    rollout.settle()

    def returning() -> list[tuple[int, TaskState]]:
        live = [task for task in rollout.tasks() if task.is_live and task.spec_version == first_version]
        return [(task.slot, task.desired_state) for task in live]

    two = [(1, TaskState.RUNNING), (2, TaskState.RUNNING)]
    assert returning() == two
    assert sum(task.endpoint is EndpointState.SERVING for task in rollout.tasks()) == 3
    rollout.run_agents()
    rollout.wait(29.9)
    assert returning() == two
    rollout.wait(0.1)
    assert returning() == [*two, (3, TaskState.RUNNING)]


def place(rollout: Rollout, **placement: object) -> None:
    spec = rollout.service.spec
    task = replace(spec.task, placement=Placement(**placement))  # type: ignore[arg-type]
    rollout.scene.apply(UpdateService("web-id", rollout.service.version, replace(spec, task=task)))
    rollout.settle()


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_a_placement_change_replaces_only_the_tasks_that_violate_it(mode: ServiceMode) -> None:
    rollout = Rollout(UpdateConfig(monitor=0.0), mode=mode)
    before = {task.id: task.node_id for task in rollout.tasks()}
    rollout.wait(1.0)
    place(rollout, constraints=("node.id!=n9",))
    assert {task.id: task.node_id for task in rollout.tasks()} == before
    assert state_of(rollout) is UpdateState.COMPLETED
    place(rollout, constraints=("node.id!=n2",))
    rollout.run_agents()
    kept = {task.id: task.node_id for task in rollout.tasks() if task.id in before and task.is_live}
    assert kept == {task_id: node_id for task_id, node_id in before.items() if node_id != "n2"}
    assert sum(task.is_live for task in rollout.tasks()) == (3 if mode is ServiceMode.REPLICATED else 2)
    rollout.wait(1.0)
    assert state_of(rollout) is UpdateState.COMPLETED


def test_a_lower_per_node_limit_moves_the_excess_tasks() -> None:
    rollout = Rollout(UpdateConfig(monitor=0.0), replicas=4)
    place(rollout, max_replicas=2)
    assert len(rollout.tasks()) == 4
    rollout.scene.apply(AddNode(make_node("n4")))
    place(rollout, max_replicas=1)
    rollout.run_agents()
    assert sorted(task.node_id for task in rollout.tasks() if task.is_live) == ["n1", "n2", "n3", "n4"]
    assert len(rollout.tasks()) == 5


def test_the_new_placement_applies_to_tasks_that_were_not_replaced() -> None:
    rollout = Rollout(UpdateConfig(monitor=0.0))
    place(rollout, constraints=("node.labels.zone!=b",))
    moved = next(task for task in rollout.tasks() if task.node_id == "n1")
    node = rollout.scene.state.node("n1")
    rollout.scene.apply(UpdateNodeSpec("n1", node.version, replace(node.spec, labels=(("zone", "b"),))))
    rollout.settle()
    rollout.run_agents()
    assert not rollout.scene.state.task(moved.id).is_desired
    assert sorted(task.node_id for task in rollout.tasks() if task.is_live)[0] == "n2"


@pytest.mark.parametrize("order", list(UpdateOrder))
def test_a_full_node_does_not_block_the_global_update_of_other_nodes(order: UpdateOrder) -> None:
    rollout = Rollout(UpdateConfig(order=order, monitor=0.0), mode=ServiceMode.GLOBAL)
    scene = rollout.scene
    big = scene.create(
        make_spec("big", reservations=Resources(memory_bytes=6 << 30), placement=Placement(("node.id==n1",)))
    )
    rollout.settle()
    (blocking,) = scene.state.tasks_of_service(big.id)
    rollout.report(blocking, TaskState.RUNNING)
    template = replace(rollout.service.spec.task, reservations=Resources(memory_bytes=4 << 30))
    scene.apply(UpdateService("web-id", rollout.service.version, replace(rollout.service.spec, task=template)))
    rollout.settle()
    rollout.run_agents()

    current = [task for task in rollout.tasks() if task.spec_version == rollout.service.spec_version]
    running = {task.node_id for task in current if task.status.state is TaskState.RUNNING}
    assert running == {"n2", "n3"}
    assert state_of(rollout) is UpdateState.UPDATING

    scene.apply(RemoveService(big.id))
    rollout.settle()
    rollout.report(blocking, TaskState.SHUTDOWN)
    rollout.run_agents()
    rollout.wait(1.0)
    assert state_of(rollout) is UpdateState.COMPLETED
