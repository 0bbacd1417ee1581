"""Rolling updates and rollbacks: which slot is replaced when, and how a failure affects the other slots.

The table STEPS leads each slot through its phases, one step per call. The phase is derived from `context.state`
alone, so a new leader continues where the old one stopped. Unlike in swarm mode (moby#28312), a stop-first replacement
is prepared (image pulled, container created) before the old task is withdrawn. If it cannot be prepared, the old task
stays. `restart` starts the prepared task once the old one has terminated, so that a paused update leaves no slot empty.
"""

from collections.abc import Callable, Mapping
from enum import Enum, auto

from msgspec import Struct

from orchestrator.control import update_failures
from orchestrator.control.overlap import must_wait
from orchestrator.control.placement import has_other_version, is_current
from orchestrator.control.plan import EMPTY_PLAN, Plan, ReconcileContext, earliest, merged
from orchestrator.control.restart import restart_history_after, should_restart
from orchestrator.control.scheduler.scheduler import would_fit
from orchestrator.control.slots import (
    Slot,
    SlotKey,
    has_self_terminated,
    is_global,
    is_lost,
    is_replicated,
    is_serving,
    missed_readiness_timeout,
    new_task,
    retry_at,
    slots_of,
)
from orchestrator.control.update_failures import Update, failed_attempt, is_crash_looping, is_created_during
from orchestrator.model.service import FailureAction, Service, UpdateOrder, UpdateState, UpdateStatus
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, CreateTask, SetDesiredState, SetUpdateStatus
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.unfinished_updates import unplaced


class Phase(Enum):
    """A slot's progress towards the service's current spec."""

    OUTDATED = auto()
    """The slot has only old tasks, and its update has not started."""
    PREPARING = auto()
    """The new task is being prepared beside the old one, and must not start yet."""
    PREPARED = auto()
    """The new task is ready to start; the old one is still running."""
    STARTING = auto()
    """The new task is starting; the old one, if any, is still serving."""
    STARTED = auto()
    """The new task runs beside the old one."""
    CURRENT = auto()
    """No old task is left."""


class Progress(Struct, frozen=True):
    """A slot during an update."""

    slot: Slot
    phase: Phase
    new: Task | None
    """The live task with the current spec."""
    old: tuple[Task, ...]
    """Tasks with other specs that are still desired."""


Step = Callable[[ReconcileContext, Update, Progress], Plan]


def reconcile(context: ReconcileContext) -> Plan:
    """Advance every running update by one step per slot, and resume those that skipped a node."""
    return merged(
        _reconcile_service(context, service)
        for service in context.services
        if is_replicated(service) or is_global(service)
    )


def _reconcile_service(context: ReconcileContext, service: Service) -> Plan:
    status = service.update_status
    if status is not None and not status.state.is_paused:
        update = Update(service, status, service.effective_update_config, tuple(slots_of(context.state, service)))
        failure_action = update_failures.handle_failures(context.state, update)
        if failure_action is not None:
            return Plan((failure_action,))
        if status.state.is_active:
            return _advance(context, update)
    return _resume_for_skipped_nodes(context, service) if is_global(service) else EMPTY_PLAN


def _resume_for_skipped_nodes(context: ReconcileContext, service: Service) -> Plan:
    """Resume the update when a skipped node accepts tasks again (swarmkit's `global.go`)."""
    last = service.update_status
    outdated = (
        slot.live and not any(is_current(context.state, service, task) for task in slot.live)
        for slot in slots_of(context.state, service)
        if not _is_node_unavailable(context.state, service, slot) and not _had_exhausted_attempts(service, slot)
    )
    if (last is not None and last.state.is_paused) or not any(outdated):
        return EMPTY_PLAN
    status = UpdateStatus(UpdateState.UPDATING, started_at=context.now, message="update in progress")
    return Plan((SetUpdateStatus(service.id, service.spec_version, status),))


def _had_exhausted_attempts(service: Service, slot: Slot) -> bool:
    """Whether the last update kept the slot's old task, because the new one failed and had no attempts left."""
    last = service.update_status
    if last is None or last.completed_at is None:
        return False
    tried = [task for task in slot.tasks if is_created_during(last, service, task)]
    return bool(tried) and has_self_terminated(tried[-1]) and not should_restart(tried[-1], last.completed_at)


def _advance(context: ReconcileContext, update: Update) -> Plan:
    slots = [classify(context.state, update, slot) for slot in update.slots]
    progress = [item for item in slots if not _is_skipped(context.state, update, item)]
    steps = {item.slot.key: STEPS[item.phase, update.config.order](context, update, item) for item in progress}
    kept = _slot_to_keep(context.state, update, progress, merged(steps.values()))
    moving = [item for item in progress if item.slot.key != kept]
    # A superseded update may have left a starting task on a node that is skipped now.
    unfinished = sum(_is_skipped(context.state, update, item) and _is_still_replacing(item.slot) for item in slots)
    return merged(
        (
            *(steps[item.slot.key] for item in moving),
            _start_slots(context, update, moving, unfinished),
            _complete(context, update, progress),
        )
    )


def _slot_to_keep(state: ClusterState, update: Update, progress: list[Progress], steps: Plan) -> SlotKey | None:
    """The slot whose step must wait, because the steps together would withdraw every serving task.

    Swarm mode does that with stop-first, if the parallelism covers all slots or if it tolerates their failures.
    """
    stopped = {action.task_id for action in steps.actions if isinstance(action, SetDesiredState)}
    if not (stopped and update.keeps_one_serving):
        return None
    serving = [(slot.key, task) for slot in update.slots for task in slot.live if is_serving(task)]
    serving = [(key, task) for key, task in serving if not is_lost(state, task)]
    if not serving or any(task.id not in stopped for _, task in serving):
        return None
    kept, _ = serving[-1]
    has_successor = any(_may_serve(update, item.slot) for item in progress if item.slot.key != kept)
    return kept if has_successor else None


def _may_serve(update: Update, slot: Slot) -> bool:
    """Whether the slot is worth waiting for: it neither lacks a node nor has done its work."""
    return any(not task.status.is_unschedulable for task in slot.desired) or failed_attempt(update, slot) is not None


def _has_exhausted_attempts(context: ReconcileContext, update: Update, item: Progress) -> bool:
    """Whether the slot has exhausted its restart attempts. The old task then keeps serving."""
    failed = failed_attempt(update, item.slot)
    return item.phase is Phase.OUTDATED and failed is not None and not should_restart(failed, context.now)


def _is_skipped(state: ClusterState, update: Update, item: Progress) -> bool:
    """Whether the slot's node is unavailable and has no new task yet. Waiting for it would block the update."""
    is_placed = item.new is not None and item.new.status.state >= TaskState.ASSIGNED
    return item.phase is not Phase.CURRENT and not is_placed and _is_node_unavailable(state, update.service, item.slot)


def _is_node_unavailable(state: ClusterState, service: Service, slot: Slot) -> bool:
    """Whether the slot belongs to a global service, and its node currently accepts no tasks."""
    node = state.nodes.get(str(slot.key)) if is_global(service) else None
    return node is not None and not node.accepts_tasks


def classify(state: ClusterState, update: Update, slot: Slot) -> Progress:
    """Derive the slot's phase from its tasks, and from their nodes if only the placement has changed."""
    version = update.service.spec_version
    old = tuple(task for task in slot.desired if task.spec_version != version)
    new = next((task for task in reversed(slot.live) if task.spec_version == version), None)
    if new is None and any(has_other_version(update.service, task) for task in old):
        # A replacement goes on if only the placement has changed since it began, and its task may stay.
        new = next((task for task in reversed(slot.live) if is_current(state, update.service, task)), None)
        old = tuple(task for task in old if task is not new)
    if new is None:
        # Only before there is a new task: a replacement that has begun continues even if the old task may stay.
        old = tuple(task for task in old if not is_current(state, update.service, task))
        # The latest task may be a withdrawn one of a superseded update, which says nothing about those that stay.
        is_up_to_date = not old and (bool(slot.desired) or is_current(state, update.service, slot.latest))
        if is_up_to_date and slot.latest.is_desired and slot.latest.status.is_node_fault:
            return Progress(slot, Phase.STARTING, slot.latest, old)  # `restart` replaces it next
        is_replacement = is_up_to_date and (_is_still_replacing(slot) or update.has_created(slot.latest))
        if is_replacement and slot.latest.is_live and _is_starting(update, slot, slot.latest):
            return Progress(slot, Phase.STARTING, slot.latest, old)
        return Progress(slot, Phase.CURRENT if is_up_to_date else Phase.OUTDATED, None, old)
    if not old:
        return Progress(slot, Phase.STARTING if _is_starting(update, slot, new) else Phase.CURRENT, new, old)
    if new.desired_state is TaskState.READY:
        is_ready = new.status.state >= TaskState.READY
        return Progress(slot, Phase.PREPARED if is_ready else Phase.PREPARING, new, old)
    return Progress(slot, Phase.STARTED if is_serving(new) else Phase.STARTING, new, old)


def _is_still_replacing(slot: Slot) -> bool:
    """Whether an earlier update has begun to replace the slot's task, and its new task may still get ready."""
    new = slot.latest
    served = [number for number, task in enumerate(slot.tasks) if task.running_since]
    is_placed = new.status.state >= TaskState.ASSIGNED
    if not (served and is_placed and new.is_live) or missed_readiness_timeout(new):
        return False
    # A rollback returns to the version that served last, so the attempts since then count too.
    return any(unplaced(task.spec) != unplaced(new.spec) for task in slot.tasks[served[-1] : -1])


def _is_starting(update: Update, slot: Slot, new: Task) -> bool:
    """Whether the slot's only task is still starting. Until it runs, the slot counts as in progress.

    An earlier update with the same template may have created the task. A task that is pending for unrelated reasons
    does not count, nor does a slot that has failed before: neither may block the update indefinitely.
    """
    if new.status.state is TaskState.RUNNING or missed_readiness_timeout(new):
        return False
    if failed_attempt(update, slot) or is_crash_looping(update, slot):
        return _displaces_old(update, slot, new)
    has_predecessor = any(not task.status.state.is_terminal for task in slot.tasks[: slot.tasks.index(new)])
    return update.has_created(new) or new.status.state >= TaskState.ASSIGNED or has_predecessor


def _displaces_old(update: Update, slot: Slot, new: Task) -> bool:
    """Whether a task of an earlier version still ran when this one was created. A retry then costs a replica too."""
    served = (task for task in slot.tasks if task.running_since and has_other_version(update.service, task))
    return any(not task.status.state.is_terminal or task.state_since > new.created_at for task in served)


# Steps -----------------------------------------------------------------------------------------------------


def _no_op(context: ReconcileContext, update: Update, progress: Progress) -> Plan:
    return Plan()


def _stop_old(context: ReconcileContext, update: Update, progress: Progress) -> Plan:
    return Plan(tuple(SetDesiredState(task.id, TaskState.SHUTDOWN) for task in progress.old))


def _stop_old_after_delay(context: ReconcileContext, update: Update, progress: Progress) -> Plan:
    """A retry waits for the restart delay. The old task serves until then."""
    if progress.new and progress.new.not_before > context.now:
        return Plan(wake_at=progress.new.not_before)
    return _stop_old(context, update, progress)


def _start_new(context: ReconcileContext, update: Update, progress: Progress) -> Plan:
    if progress.new is None:
        return Plan()
    if progress.new.not_before > context.now:
        return Plan(wake_at=progress.new.not_before)
    start = Plan((SetDesiredState(progress.new.id, TaskState.RUNNING),))
    return merged((start, _stop_non_serving_old(context, update, progress)))


def _stop_blocking_old(context: ReconcileContext, update: Update, progress: Progress) -> Plan:
    """Stop-first: stop non-serving old tasks now, and serving ones only if the new task cannot be placed beside them.

    The new task's desired state may already be RUNNING, if it was created while the order was start-first.
    """
    new = progress.new
    if new and new.status.is_unschedulable:
        leaving = frozenset(task.id for task in progress.old)
        if would_fit(context, new, without=leaving):
            return _stop_old(context, update, progress)
    return _stop_non_serving_old(context, update, progress)


def _stop_non_serving_old(context: ReconcileContext, update: Update, progress: Progress) -> Plan:
    return Plan(tuple(SetDesiredState(task.id, TaskState.SHUTDOWN) for task in progress.old if not is_serving(task)))


def _keep_one_old(context: ReconcileContext, update: Update, progress: Progress) -> Plan:
    """A superseded update may have left two old tasks. Keep the one that is serving."""
    live = [task for task in progress.old if task.is_live]
    best = max(live, key=lambda task: (is_serving(task), task.status.state), default=None)
    return Plan(tuple(SetDesiredState(task.id, TaskState.SHUTDOWN) for task in live if task is not best))


_STOP, _START = UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST

STEPS: Mapping[tuple[Phase, UpdateOrder], Step] = {
    (Phase.OUTDATED, _STOP): _keep_one_old,
    (Phase.OUTDATED, _START): _keep_one_old,
    (Phase.PREPARING, _STOP): _stop_blocking_old,
    (Phase.PREPARING, _START): _start_new,
    (Phase.PREPARED, _STOP): _stop_old_after_delay,
    (Phase.PREPARED, _START): _start_new,
    (Phase.STARTING, _STOP): _stop_blocking_old,
    (Phase.STARTING, _START): _stop_non_serving_old,
    (Phase.STARTED, _STOP): _stop_old,
    (Phase.STARTED, _START): _stop_old,
    (Phase.CURRENT, _STOP): _no_op,
    (Phase.CURRENT, _START): _no_op,
}
"""The next step for a slot, by phase and update order. `_start_slots` starts OUTDATED slots, up to the parallelism."""


# The whole service -----------------------------------------------------------------------------------------


def _start_slots(context: ReconcileContext, update: Update, progress: list[Progress], others: int) -> Plan:
    """Start outdated slots while fewer than `parallelism` are in progress, with `others`, or waiting for `delay`."""
    outdated = [
        item for item in progress if item.phase is Phase.OUTDATED and not _has_exhausted_attempts(context, update, item)
    ]
    if not outdated:
        return Plan()
    delay_ends = [
        until for item in progress if (until := _delay_ends_at(update, item)) is not None and until > context.now
    ]
    in_progress = sum(
        _is_in_progress(update, item) and not _lacks_resources(context, update, item) for item in progress
    )
    limit = update.config.parallelism or len(update.slots)
    free = limit - len(delay_ends) - in_progress - others
    wake_at = earliest(delay_ends)
    actions: list[Action] = []
    for item in sorted(outdated, key=lambda item: _slot_priority(update, item)):
        if free <= 0:
            break
        failed = failed_attempt(update, item.slot) or _lost_attempt(update, item.slot)
        if failed and retry_at(failed) > context.now:
            wake_at = earliest((wake_at, retry_at(failed)))
            continue
        actions.append(CreateTask(_new_task_for(context, update, item)))
        free -= 1
    return Plan(tuple(actions), wake_at)


def _lost_attempt(update: Update, slot: Slot) -> Task | None:
    """The slot's last attempt, if its node failed it. That is no failure of the update, but a retry must wait too."""
    return slot.latest if slot.latest.status.is_node_fault and update.has_created(slot.latest) else None


def _slot_priority(update: Update, item: Progress) -> tuple[bool, bool]:
    """Sort key: slots without a serving task go first; slots that have failed go last, so that they block no others."""
    return failed_attempt(update, item.slot) is not None, any(is_serving(task) for task in item.old)


def _new_task_for(context: ReconcileContext, update: Update, item: Progress) -> Task:
    # The new task waits for the old one even if that is already shutting down.
    starts_after_old = update.config.order is UpdateOrder.STOP_FIRST and any(
        not task.status.state.is_terminal and not is_lost(context.state, task) for task in item.slot.tasks
    )
    # An unhealthy task is in a terminal state, but its container may still be running.
    starts_after_old = starts_after_old or must_wait(context.state, update.service, item.slot.key)
    desired = TaskState.READY if starts_after_old else TaskState.RUNNING
    failed = failed_attempt(update, item.slot)
    attempts = restart_history_after(failed, context.now) if failed else ()
    return new_task(update.service, item.slot.key, context.new_id, desired, restarts=attempts)


def _is_in_progress(update: Update, item: Progress) -> bool:
    if item.phase in (Phase.OUTDATED, Phase.CURRENT):
        return False
    # If failures are tolerated, a slot that keeps failing must not block the others.
    if item.new is not None and missed_readiness_timeout(item.new):
        return False
    if item.old or failed_attempt(update, item.slot) is None:
        return True
    return item.new is not None and _displaces_old(update, item.slot, item.new)


def _lacks_resources(context: ReconcileContext, update: Update, item: Progress) -> bool:
    """Whether a global service's new task does not fit on its node, even without the old task.

    Other slots do not wait for it. In swarm mode they do, so one full node blocks the update on all other nodes.
    """
    new = item.new
    if not is_global(update.service) or not item.old or new is None or not new.status.is_unschedulable:
        return False
    leaving = frozenset(task.id for task in item.old)
    return not would_fit(context, new, without=leaving)


def _delay_ends_at(update: Update, item: Progress) -> float | None:
    new = item.new or item.slot.latest  # after a change of the placement, the latest task may still be current
    # A slot that must move again has still just been replaced.
    is_replaced = item.phase is Phase.CURRENT or (item.phase is Phase.OUTDATED and is_serving(new))
    if not (is_replaced and new.is_live and update.has_rolled_out(item.slot, new)):
        return None
    return None if is_crash_looping(update, item.slot) else new.running_since + update.config.delay


def _complete(context: ReconcileContext, update: Update, progress: list[Progress]) -> Plan:
    """Complete the update one `monitor` period after the last slot.

    If failures are tolerated, it completes even if some slots keep their old tasks, which its message reports.
    """
    exhausted = sum(_has_exhausted_attempts(context, update, item) for item in progress)
    if sum(item.phase is not Phase.CURRENT for item in progress) > exhausted:
        return Plan()
    monitor_ends_at = max((update_failures.monitored_until(update, item.slot) for item in progress), default=0.0)
    if update.config.failure_action is not FailureAction.CONTINUE and monitor_ends_at > context.now:
        return Plan(wake_at=monitor_ends_at)
    is_rollback = update.status.state is UpdateState.ROLLBACK_STARTED
    message = "rollback completed" if is_rollback else "update completed"
    if exhausted:
        message += f"; {exhausted} of {len(progress)} tasks were kept because their replacements failed"
    completed = UpdateStatus(
        state=UpdateState.ROLLBACK_COMPLETED if is_rollback else UpdateState.COMPLETED,
        started_at=update.status.started_at,
        completed_at=context.now,
        message=message,
        failed_task_ids=update.status.failed_task_ids,
    )
    return Plan((SetUpdateStatus(update.service.id, update.service.spec_version, completed),))
