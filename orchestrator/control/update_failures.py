"""Decides which failures count against an update, and what action they trigger.

A task of this update counts as a failure if it terminated before it ran or within `monitor` of running, or if it runs
and is not ready in time. An unready task keeps running, but the update replaces no further task. Each slot counts once.
The counted ids are in the replicated status, so that a new leader continues the count.
"""

from msgspec import Struct

from orchestrator.control.placement import is_current
from orchestrator.control.slots import Slot, has_self_terminated, missed_readiness_timeout, restart_policy
from orchestrator.model.errors import ClusterError
from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    FailureAction,
    RestartCondition,
    Service,
    ServiceSpec,
    UpdateConfig,
    UpdateState,
    UpdateStatus,
)
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import RollbackService, SetUpdateStatus
from orchestrator.state.apply_service import check_references
from orchestrator.state.cluster_state import ClusterState


class Update(Struct, frozen=True):
    """A running update or rollback."""

    service: Service
    status: UpdateStatus
    config: UpdateConfig
    slots: tuple[Slot, ...]

    def has_created(self, task: Task) -> bool:
        """Whether the task was created by, or during, this update."""
        return is_created_during(self.status, self.service, task)

    def has_rolled_out(self, slot: Slot, task: Task) -> bool:
        """Whether the task belongs to this update, even if a scaling has restarted the update since its creation."""
        if self.has_created(task):
            return True
        is_current_version = task.spec_version == self.service.spec_version
        has_replaced = any(other.spec_version != task.spec_version for other in slot.tasks)
        return self.status.state is UpdateState.UPDATING and is_current_version and has_replaced


def is_created_during(status: UpdateStatus, service: Service, task: Task) -> bool:
    """Whether the task has the service's current spec, and was created after the update with this status started."""
    return task.spec_version == service.spec_version and task.created_at >= status.started_at


def failed_attempt(update: Update, slot: Slot) -> Task | None:
    """The slot's last attempt with the current spec, if it failed after this update started.

    A task that was withdrawn before it ran is ignored. So is an earlier failure: a version that once crashed and
    later ran well is treated like any other.
    """
    for task in reversed(slot.tasks):
        if task.spec_version != update.service.spec_version or task.state_since < update.status.started_at:
            continue
        if _terminated_early(update, task):
            return task
        if task.running_since or _is_completed_one_off(task):
            return None
    return None


def handle_failures(state: ClusterState, update: Update) -> SetUpdateStatus | RollbackService | None:
    """Record new failures, or pause or roll back the update. Returns None if there are no new failures.

    All are counted in one call, because `restart` replaces the failed tasks in the same plan.
    """
    if update.config.failure_action is FailureAction.CONTINUE:
        return None
    failed = [task for slot in update.slots for task in _uncounted(update, slot)]
    if not failed:
        return None
    failed_ids = (*update.status.failed_task_ids, *(task.id for task in failed))
    if len(failed_ids) / max(_affected_slots(state, update), 1) <= update.config.max_failure_ratio:
        return _status(update, replace(update.status, failed_task_ids=failed_ids))
    return _pause_or_roll_back(state, update, failed[-1], failed_ids)


def monitored_until(update: Update, slot: Slot) -> float:
    """When the monitor period of the slot's new task ends, in seconds since the epoch; 0.0 without such a task."""
    # With a delay as long as `monitor`, the last slot's failures would go unnoticed. Swarmkit adds a second.
    monitor, delay = update.config.effective_monitor, update.config.delay
    period = monitor if delay < monitor else delay + 1
    return max((task.running_since + period for task in slot.tasks if update.has_created(task)), default=0.0)


def _uncounted(update: Update, slot: Slot) -> list[Task]:
    """The slot's first failure, unless `restart` has handled it or a failure of the slot was already counted."""
    if any(task.id in update.status.failed_task_ids for task in slot.tasks):
        return []
    return [task for task in slot.desired if _has_failed(update, slot, task)][:1]


def _has_failed(update: Update, slot: Slot, task: Task) -> bool:
    if update.has_created(task):
        return _terminated_early(update, task) or missed_readiness_timeout(task)
    # A scaling restarts the update. A replacement from before it counts if it fails afterwards.
    is_recent = task.state_since >= update.status.started_at
    return update.has_rolled_out(slot, task) and is_recent and _terminated_early(update, task)


def _terminated_early(update: Update, task: Task) -> bool:
    """Whether the task terminated unexpectedly before it ran, or within `monitor` of running."""
    if not has_self_terminated(task) or _is_completed_one_off(task):
        return False
    return not task.running_since or task.state_since - task.running_since <= update.config.effective_monitor


def _is_completed_one_off(task: Task) -> bool:
    """Whether this is a one-off task, such as a migration, that exited with 0 as its restart policy allows.

    Swarm mode counts that as a failure. Here it is one only if the service's tasks have listened on a port, because
    clients then expect a server.
    """
    may_end = restart_policy(task).condition is not RestartCondition.ANY and not task.status.listening_ports
    return task.status.state is TaskState.COMPLETE and may_end


def _affected_slots(state: ClusterState, update: Update) -> int:
    return sum(
        any(
            update.has_rolled_out(slot, task) or (task.is_desired and not is_current(state, update.service, task))
            for task in slot.tasks
        )
        for slot in update.slots
    )


def _pause_or_roll_back(
    state: ClusterState, update: Update, failed: Task, failed_ids: tuple[str, ...]
) -> SetUpdateStatus | RollbackService:
    service, status = update.service, update.status
    reason = f"due to failure or early termination of task {failed.id}"
    if missed_readiness_timeout(failed):
        reason = f"since task {failed.id} is not ready: {failed.status.error}"
    is_update = status.state is UpdateState.UPDATING
    previous = service.previous_spec
    # A rollback is never rolled back. Nor is an update whose previous spec has the same tasks.
    can_roll_back = is_update and service.previous_spec_version != service.spec_version
    if update.config.failure_action is FailureAction.ROLLBACK and can_roll_back and previous is not None:
        rollback_error = _rollback_error(state, previous, service.id)
        if rollback_error is None:
            between = (service.spec_version, service.previous_spec_version)
            return RollbackService(service.id, expected_spec_versions=between, message=f"update rolled back {reason}")
        reason = f"{reason}; it cannot be rolled back: {rollback_error}"
    operation, paused = ("update", UpdateState.PAUSED) if is_update else ("rollback", UpdateState.ROLLBACK_PAUSED)
    return _status(
        update, replace(status, state=paused, message=f"{operation} paused {reason}", failed_task_ids=failed_ids)
    )


def _rollback_error(state: ClusterState, previous: ServiceSpec, service_id: str) -> str | None:
    """Why the service cannot be rolled back: its previous spec may reference a removed object or a port in use."""
    try:
        check_references(state, previous, service_id)
    except ClusterError as error:
        return str(error)
    return None


def _status(update: Update, status: UpdateStatus) -> SetUpdateStatus:
    return SetUpdateStatus(update.service.id, update.service.spec_version, status)
