"""Jobs: tasks that run to completion. A replicated job has a total and a concurrency, a global job one task per node.

Every update of the service begins another iteration, which runs the job again; tasks of earlier iterations are stopped.
Within an iteration a completed task is never repeated; a failed one is, by its restart policy. Follows swarmkit's
`manager/orchestrator/jobs`; there slots are counted from 0, here from 1.
"""

import itertools
from collections.abc import Iterator

from orchestrator.control.constraints import node_can_run, node_may_keep
from orchestrator.control.overlap import blocked_slots, must_wait
from orchestrator.control.placement import is_kept_by_pause
from orchestrator.control.plan import Plan, ReconcileContext, merged
from orchestrator.control.restart import meets_restart_condition, replacement, should_restart
from orchestrator.control.slots import Slot, SlotKey, by_slot, has_self_terminated, is_lost, new_task
from orchestrator.model.replacing import replace
from orchestrator.model.service import Service, ServiceMode
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, CreateTask, SetDesiredState


def reconcile(context: ReconcileContext) -> Plan:
    """Stop earlier iterations, replace failed and lost tasks, and start the next ones."""
    return merged(_reconcile_job(context, service) for service in context.services if service.spec.is_job)


def _reconcile_job(context: ReconcileContext, service: Service) -> Plan:
    ended = Plan(tuple(_end_earlier_iterations(context, service)))
    tasks = context.state.tasks_of_service(service.id)
    slots = by_slot(task for task in tasks if task.job_iteration == service.job_iteration)
    slot_plans = [_reconcile_slot(context, service, slot) for slot in slots]
    return merged((ended, *slot_plans, Plan(tuple(_create_tasks(context, service, slots)))))


def _end_earlier_iterations(context: ReconcileContext, service: Service) -> Iterator[Action]:
    for task in context.state.tasks_of_service(service.id):
        if task.job_iteration == service.job_iteration or not task.is_desired:
            continue
        # Terminated tasks are kept as history.
        yield SetDesiredState(task.id, TaskState.SHUTDOWN if task.status.state.is_terminal else TaskState.REMOVE)


def _is_completed(slot: Slot) -> bool:
    """Whether any task of the slot has completed, even one that was being replaced."""
    return any(task.status.state is TaskState.COMPLETE for task in slot.tasks)


def _reconcile_slot(context: ReconcileContext, service: Service, slot: Slot) -> Plan:
    """Replace the slot's latest task if it can no longer complete; start a replacement whose delay has elapsed."""
    task = slot.latest
    is_global_job = service.spec.mode is ServiceMode.GLOBAL_JOB
    if task.status.state is TaskState.COMPLETE:
        return Plan()
    if not task.is_desired:
        return _remove_all(slot) if is_global_job and _was_evicted(task) and not _is_completed(slot) else Plan()
    if _is_completed(slot) and (task.desired_state is TaskState.READY or task.status.state.is_terminal):
        # The predecessor completed after all. It becomes the slot's latest task again, so the reaper keeps it.
        return Plan((SetDesiredState(task.id, TaskState.REMOVE),))
    if is_global_job and _must_evict(context, service, task):
        has_started = TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING
        if has_started and task.desired_state is not TaskState.READY:
            # The task may complete before it is stopped. It is then kept, and the node need not run the job again.
            return Plan((SetDesiredState(task.id, TaskState.SHUTDOWN),))
        return _remove_all(slot)
    if task.status.state.is_terminal or is_lost(context.state, task):
        stop = SetDesiredState(task.id, TaskState.SHUTDOWN)
        if not should_restart(task, context.now):
            return Plan((stop,))
        return Plan((CreateTask(_for_job(service, replacement(context, service, slot.key, task))), stop))
    if task.status.state >= TaskState.ASSIGNED and not node_may_keep(context.state.nodes.get(task.node_id), task.spec):
        # The node is drained or no longer matches. An eviction does not count as a restart attempt.
        rescheduled = new_task(service, slot.key, context.new_id, TaskState.READY, restarts=task.restarts)
        return Plan((CreateTask(_for_job(service, rescheduled)), SetDesiredState(task.id, TaskState.SHUTDOWN)))
    if task.desired_state is TaskState.READY:
        if task.not_before > context.now:
            return Plan(wake_at=task.not_before)
        if must_wait(context.state, service, slot.key, excluding=task):
            return Plan()
        return Plan((SetDesiredState(task.id, TaskState.COMPLETE),))
    return Plan()


def _was_evicted(task: Task) -> bool:
    """Whether a task that is no longer desired was evicted from its node, as opposed to running out of restarts.

    An evicted task may also have failed, because a power loss kills its container. Like a task that was lost with its
    node, it does not count as a restart attempt.
    """
    if has_self_terminated(task):
        was_withdrawn = 0 < task.withdrawn_at < task.state_since
        return meets_restart_condition(task) if was_withdrawn else should_restart(task, task.state_since)
    return task.status.state in (TaskState.SHUTDOWN, TaskState.ORPHANED)


def _remove_all(slot: Slot) -> Plan:
    """Remove all tasks of the slot. Otherwise the node would get no task when it returns."""
    return Plan(tuple(SetDesiredState(attempt.id, TaskState.REMOVE) for attempt in slot.tasks))


def _must_evict(context: ReconcileContext, service: Service, task: Task) -> bool:
    node = context.state.nodes.get(task.node_id)
    return not (node_can_run(node, service.spec.task) or is_kept_by_pause(node, service, [task]))


def _create_tasks(context: ReconcileContext, service: Service, slots: list[Slot]) -> Iterator[Action]:
    keys = (
        _global_keys(context, service) if service.spec.mode is ServiceMode.GLOBAL_JOB else _next_slots(service, slots)
    )
    taken, blocked = {slot.key for slot in slots}, blocked_slots(context.state, service)
    for key in keys:
        if key not in taken:
            desired = TaskState.READY if key in blocked else TaskState.COMPLETE
            yield CreateTask(_for_job(service, new_task(service, key, context.new_id, desired)))


def _global_keys(context: ReconcileContext, service: Service) -> list[SlotKey]:
    nodes = context.state.nodes.values()
    return [node.id for node in nodes if node.accepts_tasks and node_can_run(node, service.spec.task)]


def _next_slots(service: Service, slots: list[Slot]) -> list[SlotKey]:
    """The slots to start now: the lowest that never started, up to `max_concurrent`."""
    max_concurrent = 1 if service.spec.max_concurrent is None else service.spec.max_concurrent
    total = max_concurrent if service.spec.total_completions is None else service.spec.total_completions
    taken = {slot.key for slot in slots}
    free = (number for number in range(1, total + 1) if number not in taken)
    active = sum(_is_active(slot) for slot in slots)
    return list(itertools.islice(free, max(max_concurrent - active, 0)))


def _is_active(slot: Slot) -> bool:
    """Whether the slot counts against `max_concurrent`.

    A failed task counts while it is still desired, because this plan replaces it. Afterwards it is never replaced.
    """
    return bool(slot.live) or (slot.latest.is_desired and slot.latest.status.state is not TaskState.COMPLETE)


def _for_job(service: Service, task: Task) -> Task:
    desired = TaskState.READY if task.desired_state is TaskState.READY else TaskState.COMPLETE
    return replace(task, desired_state=desired, job_iteration=service.job_iteration)
