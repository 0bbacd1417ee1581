"""Removes terminated tasks, and terminates tasks that were never assigned or whose node was removed."""

from collections.abc import Iterator

from orchestrator.control.overlap import may_still_run
from orchestrator.control.plan import Plan, ReconcileContext, planned
from orchestrator.control.slots import by_slot
from orchestrator.control.update_failures import CRASH_LOOP_EXITS
from orchestrator.model.task import Task, TaskState
from orchestrator.state.actions import Action, MarkTaskLost, RemoveTask
from orchestrator.state.cluster_state import ClusterState


def reconcile(context: ReconcileContext) -> Plan:
    """Remove terminated tasks that are marked for removal or exceed the history limit; terminate orphans."""
    state = context.state
    actions: list[Action] = [*_shut_down_unassigned(state), *_orphan_on_removed_nodes(context)]
    for service_id in context.services_with_tasks:
        actions.extend(_reap(state, service_id))
    return planned(actions)


def _shut_down_unassigned(state: ClusterState) -> Iterator[Action]:
    for task in state.unassigned_tasks:
        if not task.is_desired:
            yield MarkTaskLost(task.id, TaskState.SHUTDOWN, "task was stopped before it had a node")


def _orphan_on_removed_nodes(context: ReconcileContext) -> Iterator[Action]:
    state = context.state
    for node_id in context.nodes_with_tasks:
        if node_id not in state.nodes:
            for task in state.tasks_on_node(node_id):
                if TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING:
                    yield MarkTaskLost(task.id, TaskState.ORPHANED, "node was removed")


def _reap(state: ClusterState, service_id: str) -> Iterator[Action]:
    """As in swarm mode, the limit counts all tasks of a slot, including running ones. Negative means unlimited.

    A slot's latest task is always kept: it marks the slot as occupied, even if the restart policy allows no other task.
    An unhealthy task is kept until its container has exited, because its replacement may have to wait for that.
    A running update keeps the tasks by which it knows that a slot has failed before.
    """
    tasks = state.tasks_of_service(service_id)
    limit = state.settings.task_history_limit
    service = state.services.get(service_id)
    status = service.update_status if service else None
    counted: tuple[str, ...] = ()
    least = 1
    if status is not None and status.state.is_active:
        counted = status.failed_task_ids
        least = CRASH_LOOP_EXITS + 1

    def is_removable(task: Task) -> bool:
        return task.is_reapable and not task.is_desired and not may_still_run(state, task)

    yield from (RemoveTask(task.id) for task in tasks if task.desired_state >= TaskState.REMOVE and is_removable(task))
    if limit < 0:
        return
    for slot in by_slot(tasks):
        history = [task for task in slot.tasks[:-1] if task.id not in counted]
        surplus = len(history) + 1 - max(limit, least)
        if surplus > 0:
            yield from (RemoveTask(task.id) for task in list(filter(is_removable, history))[:surplus])
