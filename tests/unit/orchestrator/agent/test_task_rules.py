"""The agent's task state machine."""

import itertools

import pytest

from orchestrator.agent.task_rules import Step, first_status, next_step, resumed_state
from orchestrator.model.container import ContainerSpec
from orchestrator.model.replacing import replace
from orchestrator.model.service import TaskSpec
from orchestrator.model.task import Task, TaskState, TaskStatus

S = TaskState
ORDERED_STATES = (S.READY, S.RUNNING, S.SHUTDOWN, S.REMOVE)
LIVE = (S.ASSIGNED, S.ACCEPTED, S.PREPARING, S.READY, S.STARTING, S.RUNNING)
TERMINAL = (S.COMPLETE, S.SHUTDOWN, S.FAILED, S.REJECTED, S.ORPHANED)


@pytest.mark.parametrize(("observed", "desired"), list(itertools.product(LIVE, (S.SHUTDOWN, S.REMOVE))))
def test_live_task_is_stopped_on_shutdown_or_remove(observed: TaskState, desired: TaskState) -> None:
    assert next_step(observed, desired) is Step.STOP


@pytest.mark.parametrize(("observed", "desired"), list(itertools.product(TERMINAL, ORDERED_STATES)))
def test_terminal_task_needs_no_step(observed: TaskState, desired: TaskState) -> None:
    assert next_step(observed, desired) is Step.IDLE


def test_steps_to_running_are_prepare_start_readiness_and_exit() -> None:
    steps = [next_step(state, S.RUNNING) for state in (S.ASSIGNED, S.READY, S.STARTING, S.RUNNING)]
    assert steps == [Step.PREPARE, Step.START, Step.AWAIT_READINESS, Step.AWAIT_EXIT]


def test_task_with_desired_state_ready_is_only_prepared() -> None:
    assert next_step(S.ASSIGNED, S.READY) is Step.PREPARE
    assert next_step(S.READY, S.READY) is Step.IDLE


@pytest.mark.parametrize(
    ("assigned", "container", "resumed"),
    [
        (S.ASSIGNED, None, S.ASSIGNED),
        (S.READY, S.READY, S.READY),
        (S.READY, None, S.ASSIGNED),
        (S.RUNNING, S.STARTING, S.RUNNING),
        (S.RUNNING, None, S.FAILED),
        (S.READY, S.RUNNING, S.STARTING),
        (S.STARTING, S.RUNNING, S.STARTING),
        (S.RUNNING, S.RUNNING, S.RUNNING),
        (S.RUNNING, S.FAILED, S.FAILED),
        (S.SHUTDOWN, None, S.SHUTDOWN),
    ],
)
def test_resumed_state_never_regresses(assigned: TaskState, container: TaskState | None, resumed: TaskState) -> None:
    assert resumed_state(assigned, container) is resumed


@pytest.mark.parametrize(("container", "is_running_unhealthy"), [(None, False), (S.READY, False), (S.RUNNING, True)])
def test_terminal_task_still_runs_if_its_container_does(
    container: TaskState | None, is_running_unhealthy: bool
) -> None:
    """A task that was stopped before its start leaves a container that never ran."""
    task = Task("t1", "s1", "web", 1, TaskSpec(ContainerSpec("web:1")), 1, status=TaskStatus(S.SHUTDOWN))
    found = TaskStatus(container) if container else None
    assert first_status(task, found, now=5.0) == replace(task.status, is_running_unhealthy=is_running_unhealthy)


def test_error_of_a_running_task_survives_a_restart() -> None:
    status = TaskStatus(S.RUNNING, error="nothing listens on published port 8443/tcp")
    task = Task("t1", "s1", "web", 1, TaskSpec(ContainerSpec("web:1")), 1, status=status)
    assert first_status(task, TaskStatus(S.RUNNING), now=5.0).error == status.error
    assert first_status(task, TaskStatus(S.FAILED, error="exit 1"), now=5.0).error == "exit 1"
