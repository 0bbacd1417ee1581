"""Decides which failures count against an update, and what action they trigger.

A task of this update counts as a failure if it terminated before it ran or within `monitor` of running, or if it runs
and is not ready in time. An unready task keeps running. A task that its node has failed does not count: its
replacement is monitored instead. Each slot counts once. The counted ids are in the replicated status, so that a new
leader continues the count.
"""

from msgspec import Struct

from orchestrator.control.placement import has_other_version, is_current
from orchestrator.control.slots import Slot, has_self_terminated, is_serving, missed_readiness_timeout, restart_policy
from orchestrator.model.errors import ClusterError
from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    FailureAction,
    RestartCondition,
    Service,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
    UpdateStatus,
)
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import RollbackService, SetUpdateStatus
from orchestrator.state.apply_service import check_references
from orchestrator.state.cluster_state import ClusterState

CRASH_LOOP_EXITS = 2
"""After this many exits of its new version, a slot no longer delays the update."""


class Update(Struct, frozen=True):
    """An update or a rollback that is running or has completed."""

    service: Service
    status: UpdateStatus
    config: UpdateConfig
    slots: tuple[Slot, ...]

    def has_created(self, task: Task) -> bool:
        """Whether the task was created by, or during, this update."""
        return is_created_during(self.status, self.service, task)

    def has_rolled_out(self, slot: Slot, task: Task) -> bool:
        """Whether the task belongs to this update, even if a change has resumed or restarted it since its creation."""
        if self.has_created(task):
            return True
        if self.status.state is not UpdateState.UPDATING or task.spec_version != self.service.spec_version:
            return False
        return any(other.spec_version != task.spec_version for other in slot.tasks)

    @property
    def keeps_one_serving(self) -> bool:
        """Whether the last serving task stays until another serves."""
        has_clients = bool(self.service.spec.ports or self.service.spec.task.networks)
        return has_clients and self.config.order is UpdateOrder.STOP_FIRST


def is_created_during(status: UpdateStatus, service: Service, task: Task) -> bool:
    """Whether the task has the service's version, and was created after the update with this status started."""
    return task.created_at >= status.started_at and not has_other_version(service, task)


def is_crash_looping(update: Update, slot: Slot) -> bool:
    """Whether the slot's new tasks run and exit again and again. Waiting for each of them would never end."""
    exits = sum(bool(task.running_since) and _has_exited(task) and update.has_created(task) for task in slot.tasks)
    return exits >= CRASH_LOOP_EXITS


def failed_attempt(update: Update, slot: Slot) -> Task | None:
    """The slot's last attempt with the current spec, if it failed after this update started.

    A task that was withdrawn before it ran is ignored. So is an earlier failure: a version that once crashed and
    later ran well is treated like any other.
    """
    for task in reversed(slot.tasks):
        if task.state_since < update.status.started_at or has_other_version(update.service, task):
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
    counted = {*update.status.failed_task_ids, *(task.id for task in failed)}
    # A slot that was scaled away counts neither as failed nor in the total.
    by_slot = ([task.id for task in slot.tasks if task.id in counted] for slot in update.slots)
    failed_ids = tuple(ids[0] for ids in by_slot if ids)
    affected = max(_affected_slots(state, update), 1)
    failures = len(failed_ids)
    if failures == affected - 1 and _keeps_last_old_task(update):
        failures += 1
    if failures / affected > update.config.max_failure_ratio:
        return _pause_or_roll_back(state, update, failed[-1], failed_ids)
    if set(failed_ids) == set(update.status.failed_task_ids):
        return None
    return _status(update, replace(update.status, failed_task_ids=failed_ids))


def monitored_until(update: Update, slot: Slot) -> float:
    """When the monitor period of the slot's new task ends, in seconds since the epoch; 0.0 without such a task."""
    if is_crash_looping(update, slot):
        return 0.0
    # With a delay as long as `monitor`, the last slot's failures would go unnoticed. Swarmkit adds a second.
    monitor, delay = update.config.effective_monitor, update.config.delay
    period = monitor if delay < monitor else delay + 1
    return max((task.running_since + period for task in slot.tasks if update.has_created(task)), default=0.0)


def _keeps_last_old_task(update: Update) -> bool:
    """Whether one old task alone serves. Its slot cannot be tried, so it counts as failed once all others have."""
    serving = [task for slot in update.slots for task in slot.live if is_serving(task)]
    return update.keeps_one_serving and len(serving) == 1 and has_other_version(update.service, serving[0])


def _uncounted(update: Update, slot: Slot) -> list[Task]:
    """The slot's new failure, unless `restart` has handled it. It may follow another one that was tolerated."""
    uncounted = (task for task in slot.desired if task.id not in update.status.failed_task_ids)
    return [task for task in uncounted if _has_failed(update, slot, task)][:1]


def _has_failed(update: Update, slot: Slot, task: Task) -> bool:
    completed_at = update.status.completed_at
    if completed_at is not None:
        # The node could not report the failure in time, and only its own measurement shows that it was early.
        was_monitored = 0 < task.running_since <= completed_at and task.status.run_seconds is not None
        return was_monitored and update.has_created(task) and _terminated_early(update, task)
    if missed_readiness_timeout(task):
        return not has_other_version(update.service, task)
    is_recent = task.state_since >= update.status.started_at
    return is_recent and _terminated_early(update, task) and update.has_rolled_out(slot, task)


def _terminated_early(update: Update, task: Task) -> bool:
    """Whether the task terminated unexpectedly before it ran, or within `monitor` of running."""
    if not _has_exited(task):
        return False
    run_seconds = task.status.run_seconds
    if run_seconds is None:
        run_seconds = task.state_since - task.running_since if task.running_since else 0.0
    return run_seconds <= update.config.effective_monitor


def _has_exited(task: Task) -> bool:
    """Whether the task terminated unexpectedly, and not because of its node."""
    return has_self_terminated(task) and not task.status.is_node_fault and not _is_completed_one_off(task)


def _is_completed_one_off(task: Task) -> bool:
    """Whether this is a one-off task, such as a migration, that exited with 0 as its restart policy allows.

    Swarm mode counts that as a failure. Here it is one only if the service's tasks have listened on a port, because
    clients then expect a server.
    """
    may_end = restart_policy(task).condition is not RestartCondition.ANY and not task.status.listening_ports
    return task.status.state is TaskState.COMPLETE and may_end


def _affected_slots(state: ClusterState, update: Update) -> int:
    return sum(any(_is_affected(state, update, slot, task) for task in slot.tasks) for slot in update.slots)


def _is_affected(state: ClusterState, update: Update, slot: Slot, task: Task) -> bool:
    """Whether the update replaces the task or waits for it. An earlier update may have left it starting."""
    ran_before = 0 < task.running_since < update.status.started_at
    is_untouched = ran_before and is_current(state, update.service, task)
    return update.has_rolled_out(slot, task) or (task.is_desired and not is_untouched)


def _pause_or_roll_back(
    state: ClusterState, update: Update, failed: Task, failed_ids: tuple[str, ...]
) -> SetUpdateStatus | RollbackService:
    service, status = update.service, update.status
    reason = f"due to failure or early termination of task {failed.id}"
    if missed_readiness_timeout(failed):
        reason = f"since task {failed.id} is not ready: {failed.status.error}"
    is_update = not status.state.is_rollback
    # A rollback is never rolled back.
    target = service.automatic_rollback if is_update else None
    if update.config.failure_action is FailureAction.ROLLBACK and target is not None:
        rollback_error = _rollback_error(state, target.spec, service.id)
        if rollback_error is None:
            between = (service.spec_version, target.spec_version)
            return RollbackService(service.id, expected_spec_versions=between, message=f"update rolled back {reason}")
        reason = f"{reason}; it cannot be rolled back: {rollback_error}"
    operation, paused = ("update", UpdateState.PAUSED) if is_update else ("rollback", UpdateState.ROLLBACK_PAUSED)
    message = f"{operation} paused {reason}"
    return _status(update, UpdateStatus(paused, status.started_at, message=message, failed_task_ids=failed_ids))


def _rollback_error(state: ClusterState, previous: ServiceSpec, service_id: str) -> str | None:
    """Why the service cannot be rolled back: its previous spec may reference a removed object or a port in use."""
    try:
        check_references(state, previous, service_id)
    except ClusterError as error:
        return str(error)
    return None


def _status(update: Update, status: UpdateStatus) -> SetUpdateStatus:
    return SetUpdateStatus(update.service.id, update.service.spec_version, status)
