"""Global services: one task on every eligible node.

The slot is the node. If the node has left, is down or drained, or no longer matches, its task is marked for removal.
When the node is eligible again, it gets a new task.
"""

from collections.abc import Iterator

from orchestrator.control.constraints import node_can_run
from orchestrator.control.overlap import blocked_slots
from orchestrator.control.placement import is_kept_by_pause
from orchestrator.control.plan import Plan, ReconcileContext, planned
from orchestrator.control.slots import is_global, new_task, slots_of
from orchestrator.model.service import Service
from orchestrator.model.task import TaskState
from orchestrator.state.actions import Action, CreateTask, SetDesiredState


def reconcile(context: ReconcileContext) -> Plan:
    """Create a task on every eligible node without one; remove tasks from nodes that are no longer eligible."""
    services = [service for service in context.services if is_global(service)]
    return planned(action for service in services for action in _reconcile_service(context, service))


def _reconcile_service(context: ReconcileContext, service: Service) -> Iterator[Action]:
    nodes = context.state.nodes
    slots = {slot.key: slot for slot in slots_of(context.state, service)}
    for key, slot in slots.items():
        node = nodes.get(str(key))
        if not (node_can_run(node, service.spec.task) or is_kept_by_pause(node, service, slot.live)):
            yield from (SetDesiredState(task.id, TaskState.REMOVE) for task in slot.tasks)
        elif len(slot.live) > 1 and not (service.update_status and service.update_status.state.is_active):
            # An interrupted update left a prepared task beside the running one.
            best = max(slot.live, key=lambda task: (task.status.state is TaskState.RUNNING, task.desired_state))
            yield from (SetDesiredState(task.id, TaskState.SHUTDOWN) for task in slot.live if task is not best)
    blocked = blocked_slots(context.state, service)
    for candidate in nodes.values():
        if candidate.id not in slots and candidate.accepts_tasks and node_can_run(candidate, service.spec.task):
            desired = TaskState.READY if candidate.id in blocked else TaskState.RUNNING
            yield CreateTask(new_task(service, candidate.id, context.new_id, desired))
