"""Replaces tasks that have terminated or were lost, and starts prepared ones (swarmkit's restart supervisor).

A replacement is created immediately with the desired state READY, so that its image and container exist when the
restart delay has elapsed. The newest task carries the restart history (`Task.restarts`), so the reaper need not keep
old tasks for it.
"""

from orchestrator.control.constraints import node_may_keep
from orchestrator.control.overlap import initial_desired_state, must_wait
from orchestrator.control.placement import has_other_version
from orchestrator.control.plan import EMPTY_PLAN, Plan, ReconcileContext, merged
from orchestrator.control.slots import (
    Slot,
    SlotKey,
    is_global,
    is_lost,
    is_replicated,
    new_task,
    restart_policy,
    slots_of,
)
from orchestrator.model.replacing import replace
from orchestrator.model.service import RestartCondition, RestartPolicy, Service
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import CreateTask, SetDesiredState


def reconcile(context: ReconcileContext) -> Plan:
    """Replace terminated and lost tasks by their restart policy; start replacements whose delay has elapsed."""
    return merged(
        plan
        for service in context.services
        if is_replicated(service) or is_global(service)
        for slot in slots_of(context.state, service)
        for plan in (_replace_terminated(context, service, slot), _start_prepared(context, service, slot))
    )


def _replace_terminated(context: ReconcileContext, service: Service, slot: Slot) -> Plan:
    terminated = [task for task in slot.desired if task.status.state.is_terminal or is_lost(context.state, task)]
    if not terminated:
        return EMPTY_PLAN
    if len(terminated) == len(slot.desired) and _is_in_restart_delay(service, terminated[-1], context.now):
        return Plan(wake_at=terminated[-1].not_before)
    stops = tuple(SetDesiredState(task.id, TaskState.SHUTDOWN) for task in terminated)
    if len(terminated) == len(slot.desired) and should_restart(terminated[-1], context.now):
        return Plan((CreateTask(replacement(context, service, slot.key, terminated[-1])), *stops))
    return Plan(stops)


def _is_in_restart_delay(service: Service, terminated: Task, now: float) -> bool:
    """Whether the task failed during preparation, within its restart delay. The rest of the delay still applies.

    Otherwise a task that cannot be prepared, for example because its image is missing, would be retried in a hot loop.
    """
    return (
        not has_other_version(service, terminated)
        and terminated.desired_state is TaskState.READY
        and terminated.not_before > now
    )


def should_restart(task: Task, now: float) -> bool:
    """Whether the task's own policy allows another attempt (swarmkit's `shouldRestart`).

    A task that was lost with its node did not fail, so it is replaced regardless of the number of attempts. Swarmkit
    counts that as an attempt, so node failures alone can exhaust a service's restarts.
    """
    if not meets_restart_condition(task):
        return False
    policy = restart_policy(task)
    return (
        not task.status.state.is_terminal
        or policy.max_attempts == 0
        or len(_recent(task.restarts, policy, now)) < policy.max_attempts
    )


def meets_restart_condition(task: Task) -> bool:
    """Whether the restart condition requires another attempt, ignoring `max_attempts`."""
    condition = restart_policy(task).condition
    return condition is RestartCondition.ANY or (
        condition is RestartCondition.ON_FAILURE and task.status.state is not TaskState.COMPLETE
    )


def _recent(restarts: tuple[float, ...], policy: RestartPolicy, now: float) -> tuple[float, ...]:
    if not policy.window:
        return restarts
    return tuple(at for at in restarts if at > now - policy.window)


def replacement(context: ReconcileContext, service: Service, key: SlotKey, terminated: Task) -> Task:
    """The replacement for a terminated or lost task. After a failure, it waits for the restart delay.

    A task of another version starts immediately, with an empty restart history: the attempts and the delay belong to
    the version that failed (swarmkit's updater does not wait either). A rollback thus refills slots without delay.
    """
    desired = initial_desired_state(context.state, service, key)
    if has_other_version(service, terminated):
        return new_task(service, key, context.new_id, desired)
    if not terminated.status.state.is_terminal or not node_may_keep(
        context.state.nodes.get(terminated.node_id), terminated.spec
    ):
        # The task did not fail: its node is down, removed or drained. No delay applies, and no attempt is counted.
        return new_task(service, key, context.new_id, desired, restarts=terminated.restarts)
    task = new_task(service, key, context.new_id, desired, restarts=restart_history_after(terminated, context.now))
    since = (
        max(terminated.state_since, terminated.not_before)
        if terminated.desired_state is TaskState.READY
        else terminated.state_since
    )
    return replace(task, desired_state=TaskState.READY, not_before=since + restart_policy(terminated).effective_delay)


def restart_history_after(terminated: Task, now: float) -> tuple[float, ...]:
    """The restart history for the next task, including this attempt."""
    policy = restart_policy(terminated)
    return (*_recent(terminated.restarts, policy, now), now) if policy.max_attempts else ()


def _start_prepared(context: ReconcileContext, service: Service, slot: Slot) -> Plan:
    """Set the slot's prepared task to RUNNING once nothing blocks it."""
    prepared = [task for task in slot.live if task.desired_state is TaskState.READY]
    if not prepared or len(prepared) < len(slot.desired):
        return EMPTY_PLAN
    task = prepared[-1]
    if task.not_before > context.now:
        return Plan(wake_at=task.not_before)
    if must_wait(context.state, service, slot.key, excluding=task):
        return EMPTY_PLAN
    if not task.not_before and _is_blocked_by_predecessor(context, slot, task):
        return EMPTY_PLAN
    return Plan((SetDesiredState(task.id, TaskState.RUNNING),))


def _is_blocked_by_predecessor(context: ReconcileContext, slot: Slot, task: Task) -> bool:
    """Stop-first: whether the old task has yet to terminate. A task on a lost node does not block."""
    return any(
        not other.is_desired and not other.status.state.is_terminal and not is_lost(context.state, other)
        for other in slot.tasks[: slot.tasks.index(task)]
    )
