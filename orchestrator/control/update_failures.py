"""Decides which failures count against an update, and what action they trigger.

A task of this update counts as a failure if it ended before it ran or within `monitor` of running, or if it runs and is
not ready in time. An unready task keeps running, but the update replaces no further task. Each slot counts once. The
counted ids are in the replicated status, so that a new leader continues the count.
"""

from msgspec import Struct

from orchestrator.control.placement import is_current
from orchestrator.control.slots import Slot, has_ended_by_itself, is_overdue, restart_policy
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

    def has_made(self, task: Task) -> bool:
        """Whether the task was made by, or during, this update."""
        return is_made_during(self.status, self.service, task)


def is_made_during(status: UpdateStatus, service: Service, task: Task) -> bool:
    """Whether the task has the service's present spec, and was made since the update with this status began."""
    return task.spec_version == service.spec_version and task.created_at >= status.started_at


def failed_attempt(update: Update, slot: Slot) -> Task | None:
    """The slot's last conclusive attempt at the present spec, if it has failed since this update began.

    A task that was withdrawn before it ran shows nothing. Nor does an earlier failure: a version that once crashed and
    later ran well is treated like any other.
    """
    for task in reversed(slot.tasks):
        if task.spec_version != update.service.spec_version or task.state_since < update.status.started_at:
            continue
        if _ended_early(update, task):
            return task
        if task.running_since or _is_done(task):
            return None
    return None


def judge(state: ClusterState, update: Update) -> SetUpdateStatus | RollbackService | None:
    """What follows from failures that were not counted yet: they are noted, or the update stops. None without any.

    All are counted at once, because `restart` hides them behind their replacements in the same plan.
    """
    if update.config.failure_action is FailureAction.CONTINUE:
        return None
    failed = [task for slot in update.slots for task in _uncounted(update, slot)]
    if not failed:
        return None
    failed_ids = (*update.status.failed_task_ids, *(task.id for task in failed))
    if len(failed_ids) / max(_slots_concerned(state, update), 1) <= update.config.max_failure_ratio:
        return _status(update, replace(update.status, failed_task_ids=failed_ids))
    return _stop(state, update, failed[-1], failed_ids)


def watched_until(update: Update, slot: Slot) -> float:
    """When the monitoring of the slot's task of this update ends, seconds since the epoch; 0.0 without one."""
    # With a delay as long as `monitor`, the last slot's failures would go unnoticed. Swarmkit adds a second.
    monitor, delay = update.config.monitor_in_force, update.config.delay
    period = monitor if delay < monitor else delay + 1
    return max((task.running_since + period for task in slot.tasks if update.has_made(task)), default=0.0)


def _uncounted(update: Update, slot: Slot) -> list[Task]:
    """The slot's first failure, if `restart` has not dealt with it and no failure of the slot was counted before."""
    if any(task.id in update.status.failed_task_ids for task in slot.tasks):
        return []
    return [task for task in slot.wanted if update.has_made(task) and (_ended_early(update, task) or is_overdue(task))][
        :1
    ]


def _ended_early(update: Update, task: Task) -> bool:
    """Whether the task ended by itself before it ran, or within `monitor` of running, and was not to."""
    if not has_ended_by_itself(task) or _is_done(task):
        return False
    return not task.running_since or task.state_since - task.running_since <= update.config.monitor_in_force


def _is_done(task: Task) -> bool:
    """Whether it ended well, as its restart policy lets it, like a migration. Swarm mode counts that as a failure.

    So do we if clients expect a server there, because the service's tasks have listened.
    """
    may_end = restart_policy(task).condition is not RestartCondition.ANY and not task.status.listens_on
    return task.status.state is TaskState.COMPLETE and may_end


def _slots_concerned(state: ClusterState, update: Update) -> int:
    return sum(
        any(
            update.has_made(task) or (task.is_wanted and not is_current(state, update.service, task))
            for task in slot.tasks
        )
        for slot in update.slots
    )


def _stop(
    state: ClusterState, update: Update, failed: Task, failed_ids: tuple[str, ...]
) -> SetUpdateStatus | RollbackService:
    service, status = update.service, update.status
    reason = f"due to failure or early termination of task {failed.id}"
    if is_overdue(failed):
        reason = f"since task {failed.id} is not ready: {failed.status.error}"
    is_update = status.state is UpdateState.UPDATING
    previous = service.previous_spec
    # A rollback is never rolled back. Nor is an update whose previous spec has the same tasks.
    has_way_back = is_update and service.previous_spec_version != service.spec_version
    if update.config.failure_action is FailureAction.ROLLBACK and has_way_back and previous is not None:
        obstacle = _obstacle(state, previous, service.id)
        if obstacle is None:
            between = (service.spec_version, service.previous_spec_version)
            return RollbackService(service.id, between=between, message=f"update rolled back {reason}")
        reason = f"{reason}; it cannot be rolled back: {obstacle}"
    what, paused = ("update", UpdateState.PAUSED) if is_update else ("rollback", UpdateState.ROLLBACK_PAUSED)
    return _status(update, replace(status, state=paused, message=f"{what} paused {reason}", failed_task_ids=failed_ids))


def _obstacle(state: ClusterState, previous: ServiceSpec, service_id: str) -> str | None:
    """Why the service cannot return to its previous spec: something that it names may be gone or taken."""
    try:
        check_references(state, previous, service_id)
    except ClusterError as refusal:
        return str(refusal)
    return None


def _status(update: Update, status: UpdateStatus) -> SetUpdateStatus:
    return SetUpdateStatus(update.service.id, update.service.spec_version, status)
