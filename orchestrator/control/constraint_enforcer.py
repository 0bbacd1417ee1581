"""Evicts tasks from nodes that are drained, no longer match their constraints, or lack the resources.

If tasks may overlap (`overlap.py`), the replacement starts first, and the old task is withdrawn afterwards. Otherwise
the replacement is only prepared, and starts when the old task has terminated; if all tasks of a service with clients
must move, one keeps serving until another does. If no other node is eligible, the task is stopped and its replacement
stays pending, as in swarm mode. `global_services` handles global services.
"""

from collections.abc import Iterator

from orchestrator.control.overlap import may_overlap
from orchestrator.control.placement import may_stay
from orchestrator.control.plan import Plan, ReconcileContext, merged
from orchestrator.control.scheduler.node_load import overcommitted_tasks
from orchestrator.control.scheduler.scheduler import would_fit
from orchestrator.control.slots import (
    Slot,
    has_self_terminated,
    is_lost,
    is_replicated,
    is_serving,
    new_task,
    retry_at,
    slots_of,
)
from orchestrator.control.slots import restart_policy as policy_of
from orchestrator.model.service import RestartCondition, Service
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, CreateTask, SetDesiredState
from orchestrator.state.cluster_state import ClusterState


def reconcile(context: ReconcileContext) -> Plan:
    """Replace every task that may not stay on its node, and withdraw it once the replacement runs."""
    state = context.state
    overcommitted: dict[str, frozenset[str]] = {}
    return merged(
        _evict(context, service, slot, task)
        for service in context.services
        if is_replicated(service) and (state.evicts_tasks or _has_placement_requirements(state, service))
        for slot in slots_of(state, service)
        for task in _to_evict(state, service, slot, overcommitted)
    )


def _has_placement_requirements(state: ClusterState, service: Service) -> bool:
    """Whether the service's spec has constraints, or any of its live tasks has constraints or reservations."""
    placement = service.spec.task.placement
    return (placement is not None and bool(placement.constraints)) or any(
        task.is_live
        and (
            task.spec.reservations is not None
            or (task.spec.placement is not None and bool(task.spec.placement.constraints))
        )
        for task in state.tasks_of_service(service.id)
    )


def _to_evict(
    state: ClusterState, service: Service, slot: Slot, overcommitted: dict[str, frozenset[str]]
) -> Iterator[Task]:
    """The slot's tasks that must be evicted. `overcommitted` caches `overcommitted_tasks` by node id."""
    for task in slot.live:
        # `restart` replaces lost tasks.
        if task.status.state < TaskState.ASSIGNED or is_lost(state, task):
            continue
        node = state.nodes.get(task.node_id)
        if node is not None and task.spec.reservations is not None and node.id not in overcommitted:
            overcommitted[node.id] = overcommitted_tasks(state, node)
        if not may_stay(state, service, task, overcommitted.get(task.node_id, frozenset())):
            yield task


def _evict(context: ReconcileContext, service: Service, slot: Slot, task: Task) -> Plan:
    stop = SetDesiredState(task.id, TaskState.SHUTDOWN)
    replacement = _replacement(context.state, service, slot, task)
    if replacement is None and policy_of(task).condition is RestartCondition.NONE:
        return Plan((stop,))
    if replacement is None:
        failed = (other for other in slot.tasks[slot.tasks.index(task) + 1 :] if has_self_terminated(other))
        ready_at = max(map(retry_at, failed), default=0.0)
        if ready_at > context.now:
            return Plan(wake_at=ready_at)
        desired = TaskState.RUNNING if may_overlap(service) else TaskState.READY
        create = CreateTask(new_task(service, slot.key, context.new_id, desired))
        return Plan((create,) if is_serving(task) else (create, stop))
    if not may_overlap(service):
        return _evict_stop_first(context, service, task, replacement)
    actions: list[Action] = []
    if replacement.desired_state is TaskState.READY and replacement.not_before <= context.now:
        # A stop-first update was preparing it. The drain takes precedence.
        actions.append(SetDesiredState(replacement.id, TaskState.RUNNING))
    if not is_serving(task) or is_serving(replacement) or _is_unschedulable(context, replacement):
        actions.append(stop)
    return Plan(tuple(actions), replacement.not_before if replacement.not_before > context.now else None)


def _evict_stop_first(context: ReconcileContext, service: Service, task: Task, replacement: Task) -> Plan:
    """Stop the old task once the new one is prepared. `restart` starts the new one after the old one terminates."""
    is_prepared = replacement.status.state >= TaskState.READY or replacement.desired_state is not TaskState.READY
    if is_serving(task) and not is_prepared and not _is_unschedulable(context, replacement):
        return Plan()
    if is_serving(task) and _is_last_serving_replica(context, service, task):
        return Plan()
    return Plan((SetDesiredState(task.id, TaskState.SHUTDOWN),))


def _is_last_serving_replica(context: ReconcileContext, service: Service, task: Task) -> bool:
    """Whether this is the last serving task while a task of another slot is still starting."""
    if not service.spec.ports and not service.spec.task.networks:
        return False
    state = context.state
    others = [other for other in state.tasks_of_service(service.id) if other.is_live and other.slot != task.slot]
    serving = [other for other in others if is_serving(other)]
    # If several serving tasks must move, the one in the highest slot moves last.
    if any(other.slot > task.slot or may_stay(state, service, other) for other in serving):
        return False
    return any(not is_serving(other) and not _is_unschedulable(context, other) for other in others)


def _replacement(state: ClusterState, service: Service, slot: Slot, task: Task) -> Task | None:
    """The slot's other task that may stay on its node; of several, the one in the most advanced state."""
    staying = [
        other
        for other in slot.live
        if other is not task and not is_lost(state, other) and (not other.node_id or may_stay(state, service, other))
    ]
    return max(staying, key=lambda other: (is_serving(other), other.status.state), default=None)


def _is_unschedulable(context: ReconcileContext, task: Task) -> bool:
    """Whether the scheduler found no node for the task, and there is still no eligible node."""
    return task.status.is_unschedulable and not would_fit(context, task)
