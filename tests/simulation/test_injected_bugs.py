"""Mutation tests of the invariants: each bug injected into the product must fail a history."""

from collections.abc import Callable
from typing import Any

import pytest

from orchestrator.agent import task_rules
from orchestrator.agent.network_rules import NetworkProgress
from orchestrator.agent.task_rules import Step, TaskStateMachine
from orchestrator.control import early_start, rolling_update, withdrawal
from orchestrator.control.plan import ReconcileContext
from orchestrator.control.rolling_update import STEPS, Phase
from orchestrator.manager import catalog_rules
from orchestrator.manager.agent_session_rules import AgentSession
from orchestrator.manager.catalog_rules import CatalogService
from orchestrator.manager.dispatch_rules import DispatcherCore
from orchestrator.model import deltas
from orchestrator.model.deltas import ServiceDelta
from orchestrator.model.replacing import replace
from orchestrator.model.service import UpdateOrder
from orchestrator.model.session import AssignmentsDelta, Heartbeat
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.state import apply_task
from orchestrator.state.actions import CreateTask, ReportTaskStatus
from orchestrator.state.apply import HANDLERS
from orchestrator.state.cluster_state import ApplyContext
from tests.simulation.histories import failure_of_seed

HISTORIES = 60
"""The number of histories tried for each bug before it counts as undetected."""


def stop_before_the_drain_is_over(patch: pytest.MonkeyPatch) -> None:
    def dispatched_state(task: Task) -> TaskState:
        may_stop = task.is_desired or task.endpoint in (EndpointState.DRAINING, EndpointState.RELEASED)
        return task.desired_state if may_stop else TaskState.RUNNING

    patch.setattr(Task, "dispatched_state", property(dispatched_state))


def stop_without_withdrawal(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Task, "dispatched_state", property(lambda task: task.desired_state))


def release_after_one_acknowledgement(patch: pytest.MonkeyPatch) -> None:
    known_to = withdrawal._summarize_reports

    def known_to_one(context: ReconcileContext) -> withdrawal._ReportSummary:
        revision = max((seen.revision for seen in context.observations.values()), default=-1)
        return replace(known_to(context), min_ready_revision=revision)

    patch.setattr(withdrawal, "_summarize_reports", known_to_one)
    patch.setattr(withdrawal, "_has_not_acked", lambda *_: False)


def ignore_open_connections(patch: pytest.MonkeyPatch) -> None:
    known_to = withdrawal._summarize_reports
    patch.setattr(withdrawal, "_summarize_reports", lambda context: replace(known_to(context), flows={}))


def serve_before_ready(patch: pytest.MonkeyPatch) -> None:
    report = apply_task.report_task_status

    def report_and_serve(context: ApplyContext, action: ReportTaskStatus) -> None:
        report(context, action)
        task = context.state.task(action.task_id)
        if task.status.state is TaskState.STARTING and task.endpoint is EndpointState.ABSENT:
            context.put(task, endpoint=EndpointState.SERVING)

    patch.setitem(HANDLERS, ReportTaskStatus, report_and_serve)


def stop_old_task_before_new_one_serves(patch: pytest.MonkeyPatch) -> None:
    patch.setitem(
        STEPS,  # read-only everywhere except in this test
        (Phase.STARTING, UpdateOrder.START_FIRST),
        rolling_update._stop_old,
    )


def release_unhealthy_task_immediately(patch: pytest.MonkeyPatch) -> None:
    report = apply_task.report_task_status

    def report_as_ended(context: ApplyContext, action: ReportTaskStatus) -> None:
        report(context, action)
        task = context.state.task(action.task_id)
        if action.status.is_running_unhealthy:
            context.put(task, endpoint=EndpointState.RELEASED)

    patch.setitem(HANDLERS, ReportTaskStatus, report_as_ended)


def accept_task_with_outdated_spec(patch: pytest.MonkeyPatch) -> None:
    """The task was planned just before the user's update, so no update would ever replace it."""
    create = apply_task.create_task

    def create_unchecked(context: ApplyContext, action: CreateTask) -> None:
        version = context.state.service(action.task.service_id).spec_version
        create(context, CreateTask(replace(action.task, spec_version=version)))
        task = context.state.task(action.task.id)
        context.put(task, spec_version=action.task.spec_version)

    patch.setitem(HANDLERS, CreateTask, create_unchecked)


def acknowledge_revision_before_applying_it(patch: pytest.MonkeyPatch) -> None:
    def heartbeat(progress: NetworkProgress) -> Heartbeat:
        return Heartbeat(progress.desired.revision if progress.desired else 0)

    patch.setattr(NetworkProgress, "heartbeat", property(heartbeat))


def stop_unhealthy_task_before_release(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(TaskStateMachine, "_is_released", lambda _: True)


def start_task_with_desired_state_ready(patch: pytest.MonkeyPatch) -> None:
    step = task_rules.next_step

    def next_step(observed: TaskState, ordered: TaskState) -> Step:
        return step(observed, TaskState.RUNNING if ordered is TaskState.READY else ordered)

    patch.setattr(task_rules, "next_step", next_step)


def overlap_tasks_with_volumes(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(early_start, "is_stateless", lambda *_: True)


def send_assignments_only_once(patch: pytest.MonkeyPatch) -> None:
    send, served = DispatcherCore.next_assignments, set[AgentSession]()

    def next_assignments(
        dispatch: DispatcherCore, session: AgentSession, *, is_heartbeat_due: bool
    ) -> AssignmentsDelta | None:
        if session in served:
            return None
        served.add(session)
        return send(dispatch, session, is_heartbeat_due=is_heartbeat_due)

    patch.setattr(DispatcherCore, "next_assignments", next_assignments)


def omit_removed_endpoints_from_changes(patch: pytest.MonkeyPatch) -> None:
    """A withdrawn task would stay in the load balancers of every node that receives incremental assignments."""

    def compute_delta(*arguments: Any) -> ServiceDelta:
        return replace(deltas.compute_delta(*arguments), removed=())

    patch.setattr(catalog_rules, "compute_delta", compute_delta)


def send_change_to_only_one_node(patch: pytest.MonkeyPatch) -> None:
    """The other nodes never receive the change, but acknowledge its revision."""
    delta_since = CatalogService.delta_since

    def once(service: CatalogService, version: int) -> ServiceDelta:
        delta = delta_since(service, version)
        service._delta = service._full = ServiceDelta(service.service_id, delta.version, version)
        return delta

    patch.setattr(CatalogService, "delta_since", once)


BUGS: list[tuple[Callable[[pytest.MonkeyPatch], None], str, int]] = [
    (stop_before_the_drain_is_over, "has connections to it", 0),
    (stop_without_withdrawal, "sends to it", 2),
    (release_after_one_acknowledgement, "sends to it", 25),
    (ignore_open_connections, "has connections to it", 0),
    (serve_before_ready, "serves while it is starting", 0),
    (stop_old_task_before_new_one_serves, "the minimum is", 0),
    # Few histories expose this bug: a task must become unhealthy between two heartbeats of a slow node.
    (release_unhealthy_task_immediately, "sends to it", 178),
    (accept_task_with_outdated_spec, "is outdated", 507),
    (acknowledge_revision_before_applying_it, "sends to it", 11),
    (stop_unhealthy_task_before_release, "sends to it", 187),
    (start_task_with_desired_state_ready, "runs twice", 18),
    (overlap_tasks_with_volumes, "runs twice", 144),
    (send_assignments_only_once, "not converged", 0),
    (omit_removed_endpoints_from_changes, " received ", 0),
    (send_change_to_only_one_node, " received ", 0),
]
"""(bug, expected invariant message, first seed).

That seed exposes the bug; if a code change alters its history, the following seeds are tried.
"""


@pytest.mark.soak
@pytest.mark.parametrize(("inject", "message", "first_seed"), BUGS, ids=lambda value: getattr(value, "__name__", ""))
def test_injected_bug_is_detected(
    inject: Callable[[pytest.MonkeyPatch], None], message: str, first_seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    inject(monkeypatch)
    failure = next(filter(None, map(failure_of_seed, range(first_seed, first_seed + HISTORIES))), "")
    assert message in failure
