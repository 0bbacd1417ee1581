"""How task failures affect the update that created the tasks."""

import pytest

from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    FailureAction,
    PortConfig,
    RestartCondition,
    RestartPolicy,
    ServiceMode,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
)
from orchestrator.model.task import EndpointState, TaskState, TaskStatus
from orchestrator.state.actions import ReportTaskStatus, RollbackService, UpdateService
from tests.support.builders import make_spec
from tests.unit.orchestrator.control.rollout import Rollout, state_of


def test_a_rejected_task_pauses_the_update_and_the_old_one_keeps_running() -> None:
    rollout = Rollout(UpdateConfig())
    old_version = rollout.service.spec_version
    rollout.update("no-such-image")
    bad = rollout.task_in_slot(1)
    rollout.report(bad, TaskState.REJECTED)
    status = rollout.service.update_status
    assert status is not None
    assert status.state is UpdateState.PAUSED
    assert status.message == f"update paused due to failure or early termination of task {bad.id}"
    old = [task for task in rollout.tasks() if task.spec_version == old_version]
    assert all(task.is_live for task in old)


def test_a_new_update_resumes_a_paused_one() -> None:
    rollout = Rollout(UpdateConfig())
    old_version = rollout.service.spec_version
    rollout.update("no-such-image")
    rollout.report(rollout.task_in_slot(1), TaskState.REJECTED)
    rollout.update("web:3")
    rollout.replace_slot(1, old_version)
    assert state_of(rollout) is UpdateState.UPDATING
    assert rollout.task_in_slot(2).desired_state is TaskState.READY


def test_a_failure_within_monitor_rolls_back_and_the_old_spec_returns() -> None:
    rollout = Rollout(UpdateConfig(failure_action=FailureAction.ROLLBACK))
    old_version = rollout.service.spec_version
    rollout.update()
    rollout.replace_slot(1, old_version)
    rollout.wait(1.0)
    failed = rollout.task_in_slot(1)
    rollout.report(failed, TaskState.FAILED)
    status = rollout.service.update_status
    assert rollout.service.spec_version == old_version
    assert status is not None
    assert status.state is UpdateState.ROLLBACK_STARTED
    assert status.message == f"update rolled back due to failure or early termination of task {failed.id}"


@pytest.mark.parametrize("order", UpdateOrder)
def test_a_replacement_that_fails_after_a_scaling_counts(order) -> None:
    rollout = Rollout(UpdateConfig(order=order))
    rollout.update()
    starting = rollout.task_in_slot(1)
    rollout.report(starting, TaskState.STARTING)
    rollout.wait(1.0)
    rollout.scene.apply(UpdateService("web-id", rollout.service.version, replace(rollout.service.spec, replicas=4)))
    rollout.wait(1.0)
    assert state_of(rollout) is UpdateState.UPDATING

    rollout.report(starting, TaskState.FAILED)

    assert state_of(rollout) is UpdateState.PAUSED


def test_an_update_that_cannot_be_rolled_back_is_paused_with_the_reason() -> None:
    rollout = Rollout(UpdateConfig(failure_action=FailureAction.ROLLBACK), ports=(PortConfig(80, 8080),))
    old_version = rollout.service.spec_version
    unpublished = replace(rollout.service.spec, endpoint=None)
    rollout.scene.apply(UpdateService("web-id", rollout.service.version, unpublished))
    rollout.settle()
    rollout.scene.create(make_spec("other", ports=(PortConfig(80, 8080),)))
    rollout.replace_slot(1, old_version)
    failed = rollout.task_in_slot(1)
    rollout.report(failed, TaskState.FAILED)
    status = rollout.service.update_status
    assert status is not None
    assert status.state is UpdateState.PAUSED
    assert status.message == (
        f"update paused due to failure or early termination of task {failed.id}; it cannot be rolled back: "
        "port '8080' is already in use by service 'other' (other-id)"
    )


def test_a_rollback_that_fails_is_paused_and_never_rolled_back() -> None:
    config = UpdateConfig(failure_action=FailureAction.ROLLBACK)
    rollout = Rollout(config)
    rollout.spec = replace(rollout.spec, rollback=config)
    first_version = rollout.service.spec_version
    rollout.update()
    rollout.replace_slot(1, first_version)
    rollout.scene.apply(RollbackService("web-id"))
    rollout.settle()
    second_version = max(task.spec_version for task in rollout.tasks())
    rollout.report(rollout.task_in_slot(1), TaskState.READY)
    rollout.report(rollout.task_in_slot(1, second_version), TaskState.SHUTDOWN)
    rollout.report(rollout.task_in_slot(1), TaskState.FAILED)
    assert state_of(rollout) is UpdateState.ROLLBACK_PAUSED


def test_a_failure_after_monitor_does_not_count() -> None:
    rollout = Rollout(UpdateConfig(monitor=5.0))
    old_version = rollout.service.spec_version
    rollout.update()
    rollout.replace_slot(1, old_version)
    rollout.wait(5.1)
    rollout.report(rollout.task_in_slot(1), TaskState.FAILED)
    assert state_of(rollout) is UpdateState.UPDATING


def test_failures_up_to_the_ratio_are_recorded_and_tolerated() -> None:
    rollout = Rollout(UpdateConfig(max_failure_ratio=0.4))
    rollout.update()
    first = rollout.task_in_slot(1)
    rollout.report(first, TaskState.REJECTED)
    status = rollout.service.update_status
    assert status is not None
    assert (status.state, status.failed_task_ids) == (UpdateState.UPDATING, (first.id,))
    rollout.report(rollout.task_in_slot(2), TaskState.REJECTED)
    assert state_of(rollout) is UpdateState.PAUSED


def test_continue_updates_the_other_slots_and_retries_after_the_restart_delay() -> None:
    rollout = Rollout(UpdateConfig(failure_action=FailureAction.CONTINUE))
    rollout.update()
    rollout.report(rollout.task_in_slot(1), TaskState.REJECTED)
    assert rollout.task_in_slot(2).status.state is TaskState.ASSIGNED
    rollout.report(rollout.task_in_slot(2), TaskState.REJECTED)
    rollout.report(rollout.task_in_slot(3), TaskState.REJECTED)
    count = len(rollout.tasks())
    rollout.wait(4.9)
    assert len(rollout.tasks()) == count
    rollout.wait(0.1)
    assert len(rollout.tasks()) == count + 1


def test_a_rollback_to_a_version_that_once_crashed_replaces_one_slot_at_a_time() -> None:
    rollout = Rollout(UpdateConfig(monitor=1.0), ports=(PortConfig(80, 8080),))
    first_version = rollout.service.spec_version
    for slot in (1, 2, 3):
        rollout.report(rollout.task_in_slot(slot), TaskState.FAILED)
    rollout.wait(5.0)
    rollout.run_agents()
    rollout.wait(60.0)
    rollout.update()
    rollout.run_agents()
    rollout.wait(60.0)
    rollout.run_agents()
    assert state_of(rollout) is UpdateState.COMPLETED
    assert {task.spec_version for task in rollout.tasks() if task.is_live} == {rollout.service.spec_version}

    rollout.scene.apply(RollbackService("web-id", rollout.service.version))
    rollout.settle()
    for slot in (1, 2, 3):
        if rollout.task_in_slot(slot).is_live:
            rollout.report(rollout.task_in_slot(slot), TaskState.READY)
    assert rollout.service.spec_version == first_version
    assert sum(task.endpoint is EndpointState.SERVING for task in rollout.tasks()) == 2


def test_simultaneous_failures_are_all_counted() -> None:
    config = UpdateConfig(parallelism=3, max_failure_ratio=0.5, order=UpdateOrder.START_FIRST)
    rollout = Rollout(config)
    rollout.update()
    new = [rollout.task_in_slot(slot) for slot in (1, 2, 3)]
    for task in new:
        rollout.scene.report(task.id, TaskState.REJECTED)
    rollout.settle()
    status = rollout.service.update_status
    assert status is not None
    assert status.state is UpdateState.PAUSED
    assert set(status.failed_task_ids) == {task.id for task in new}


@pytest.mark.parametrize(
    ("policy", "attempts"),
    [
        (RestartPolicy(RestartCondition.NONE), 1),
        (RestartPolicy(RestartCondition.ANY, delay=1.0, max_attempts=2), 3),
    ],
    ids=["none", "two more"],
)
@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.GLOBAL])
def test_continue_completes_once_the_restart_attempts_are_exhausted(
    policy: RestartPolicy, attempts: int, mode: ServiceMode
) -> None:
    rollout = Rollout(UpdateConfig(failure_action=FailureAction.CONTINUE), mode=mode)
    rollout.spec = replace(rollout.spec, task=replace(rollout.spec.task, restart=policy))
    old = {task.id for task in rollout.tasks()}
    rollout.update()
    rejected = 0
    for _ in range(30):
        for task in rollout.tasks():
            if task.is_live and task.id not in old:
                rollout.report(task, TaskState.REJECTED)
                rejected += 1
        rollout.wait(1.0)
    assert rejected == 3 * attempts
    status = rollout.service.update_status
    assert status is not None
    assert status.state is UpdateState.COMPLETED
    assert status.message == "update completed; 3 of 3 tasks were kept because their replacements failed"
    assert {task.id for task in rollout.tasks() if task.is_live} == old


NOT_LISTENING = TaskStatus(TaskState.STARTING, error="published port 8080/tcp accepted no connection within 120s")


@pytest.mark.parametrize(
    ("action", "state"),
    [(FailureAction.PAUSE, UpdateState.PAUSED), (FailureAction.ROLLBACK, UpdateState.ROLLBACK_STARTED)],
)
def test_a_task_that_never_listens_stops_the_update(action: FailureAction, state: UpdateState) -> None:
    rollout = Rollout(UpdateConfig(failure_action=action, order=UpdateOrder.START_FIRST))
    rollout.update()
    new = rollout.task_in_slot(1)
    rollout.scene.apply(ReportTaskStatus(new.id, NOT_LISTENING))
    rollout.settle()
    status = rollout.service.update_status
    assert status is not None
    assert status.state is state
    assert f"task {new.id} is not ready: {NOT_LISTENING.error}" in status.message
    assert sum(task.endpoint is EndpointState.SERVING for task in rollout.tasks()) == 3


def test_a_slow_task_takes_over_though_its_update_was_paused() -> None:
    rollout = Rollout(UpdateConfig(order=UpdateOrder.START_FIRST))
    old = rollout.task_in_slot(1)
    rollout.update()
    new = rollout.task_in_slot(1)
    rollout.scene.apply(ReportTaskStatus(new.id, NOT_LISTENING))
    rollout.settle()
    assert rollout.scene.state.task(new.id).is_live
    assert rollout.scene.state.task(old.id).is_live
    rollout.report(new, TaskState.RUNNING)
    assert rollout.scene.state.task(new.id).is_live
    assert not rollout.scene.state.task(old.id).is_desired


@pytest.mark.parametrize(
    ("condition", "state"),
    [
        (RestartCondition.ANY, UpdateState.PAUSED),
        (RestartCondition.ON_FAILURE, UpdateState.COMPLETED),
        (RestartCondition.NONE, UpdateState.COMPLETED),
    ],
)
@pytest.mark.parametrize("has_run", [True, False])
def test_a_one_off_task_that_exits_with_zero_is_not_a_failure(
    condition: RestartCondition, state: UpdateState, has_run: bool
) -> None:
    """A migration runs briefly with each new version."""
    rollout = Rollout(UpdateConfig(), replicas=2, restart=RestartPolicy(condition, delay=1.0))
    for image in ("web:2", "web:3"):
        before = {task.id for task in rollout.tasks()}
        rollout.update(image)
        for _ in range(20):
            for task in rollout.tasks():
                if task.id in before and task.desired_state is TaskState.SHUTDOWN and not task.status.state.is_terminal:
                    rollout.report(task, TaskState.SHUTDOWN)
                elif task.id not in before and task.status.state is TaskState.ASSIGNED:
                    rollout.report(task, TaskState.READY)
                elif task.id not in before and task.is_live and task.desired_state is TaskState.RUNNING:
                    if has_run:
                        rollout.report(task, TaskState.RUNNING)
                    rollout.report(task, TaskState.COMPLETE)
            rollout.wait(1.0)
        assert state_of(rollout) is state
        completed = [task for task in rollout.tasks() if task.id not in before]
        if state is UpdateState.PAUSED:
            break
        assert [task.status.state for task in completed] == [TaskState.COMPLETE] * 2


@pytest.mark.parametrize("condition", [RestartCondition.ON_FAILURE, RestartCondition.NONE])
def test_a_server_that_exits_with_zero_is_a_failure_regardless_of_its_restart_policy(
    condition: RestartCondition,
) -> None:
    """For example, the new image prints its usage and exits."""
    rollout = Rollout(UpdateConfig(), ports=(PortConfig(8080, 80),), restart=RestartPolicy(condition, delay=1.0))
    old_version = rollout.service.spec_version
    rollout.update()
    new = rollout.task_in_slot(1)
    rollout.report(new, TaskState.READY)
    rollout.report(rollout.task_in_slot(1, old_version), TaskState.SHUTDOWN)
    # Agents preserve the ports that the task inherited from its predecessors.
    rollout.scene.apply(ReportTaskStatus(new.id, replace(new.status, state=TaskState.COMPLETE)))
    rollout.settle()
    assert state_of(rollout) is UpdateState.PAUSED
    assert sum(task.is_live for task in rollout.tasks()) == 2
