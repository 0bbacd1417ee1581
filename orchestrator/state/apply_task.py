"""Applies task actions to the state: to the task itself and to its endpoint."""

from typing import Any

from orchestrator.model.errors import InvalidTransition
from orchestrator.model.node import NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.model.task import EndpointState, Task, TaskState, TaskStatus
from orchestrator.model.task_transitions import Owner, check_transition
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import ApplyContext, ClusterState
from orchestrator.state.levels import STARTED_DNS_LEVEL


def create_task(context: ApplyContext, action: act.CreateTask) -> None:
    if action.task.id in context.state.tasks:
        raise InvalidTransition(f"task {action.task.id} exists already")
    service = context.state.services.get(action.task.service_id)
    if service is None:
        raise InvalidTransition(f"service {action.task.service_id} is gone")
    if action.task.spec_version != service.spec_version:
        # The task was planned before a user's update was committed, and no update would ever replace it.
        raise InvalidTransition(f"service {service.id} has a newer spec than task {action.task.id}")
    context.put(
        action.task,
        labels=service.spec.labels,
        ports=service.spec.ports,
        status=replace(action.task.status, state=TaskState.NEW, at=context.at),
        created_at=context.at,
        state_since=context.at,
    )


def allocate_task(context: ApplyContext, action: act.AllocateTask) -> None:
    task = context.state.task(action.task_id)
    transition = _transition_fields(context, task, TaskState.PENDING, Owner.ALLOCATOR, "pending task scheduling")
    context.put(task, **transition, attachments=action.attachments, ports=_allocated_ports(context.state, task))
    for attachment in action.attachments:
        network = context.state.network(attachment.network_id)
        context.state.put(replace(network, last_address=attachment.address))


def _allocated_ports(state: ClusterState, task: Task) -> tuple[PortConfig, ...]:
    """The task's ports with the service's allocated port numbers, which the task needs for its whole lifetime."""
    service = state.services.get(task.service_id)
    if service is None or service.spec_version != task.spec_version:
        return task.ports
    allocated = {replace(port, published_port=0): port for port in service.ports}
    return tuple(port if port.published_port else allocated.get(port, port) for port in task.ports)


def assign_task(context: ApplyContext, action: act.AssignTask) -> None:
    task = context.state.task(action.task_id)
    if not task.is_desired:
        raise InvalidTransition(f"task {task.id} is no longer desired")
    node = context.state.node(action.node_id)
    if node.state is NodeState.DOWN:
        raise InvalidTransition(f"node {node.id} is down")
    transition = _transition_fields(
        context, task, TaskState.ASSIGNED, Owner.SCHEDULER, "scheduler assigned task to node"
    )
    context.put(
        task, **transition, node_id=action.node_id, assigned_generic_resources=action.assigned_generic_resources
    )
    context.bump_network_revision()


def set_pending_reason(context: ApplyContext, action: act.SetPendingReason) -> None:
    task = context.state.task(action.task_id)
    if task.status.state <= TaskState.PENDING:
        context.put(task, status=replace(task.status, error=action.error))


def set_desired_state(context: ApplyContext, action: act.SetDesiredState) -> None:
    advance_desired_state(context, context.state.task(action.task_id), action.state)


def advance_desired_state(context: ApplyContext, task: Task, desired: TaskState) -> None:
    """Advance the desired state. If this stops a serving task, the same revision removes it from all load balancers."""
    if desired <= task.desired_state:
        return
    updated = replace(task, desired_state=desired)
    # The desired state COMPLETE does not stop a job's task.
    withdrawn = {} if updated.is_desired else _withdrawal_fields(context, task)
    context.put(updated, **withdrawn)


def report_task_status(context: ApplyContext, action: act.ReportTaskStatus) -> None:
    """Apply an agent's state transition. An endpoint serves from when its task is running until it terminates.

    The endpoint of an unhealthy task is withdrawn as in a planned stop, because its container still responds.
    """
    task = context.state.task(action.task_id)
    check_transition(task.status.state, action.status.state, Owner.AGENT)
    state = action.status.state
    endpoint: dict[str, Any] = {}
    if state.is_terminal and action.status.is_running_unhealthy:
        endpoint = _withdrawal_fields(context, task)
    elif state.is_terminal:
        endpoint = {"endpoint": EndpointState.RELEASED}
    elif state is TaskState.RUNNING and task.endpoint is EndpointState.ABSENT:
        endpoint = {"endpoint": EndpointState.SERVING}
    if endpoint or state.is_terminal or _changes_dns_records(context.state, task, action.status):
        context.bump_network_revision()
    context.put(
        task,
        **endpoint,
        status=action.status,
        state_since=task.state_since if state is task.status.state else context.at,
        running_since=task.running_since or (context.at if state is TaskState.RUNNING else 0.0),
    )


def _changes_dns_records(state: ClusterState, task: Task, status: TaskStatus) -> bool:
    """The container id is one of the task's names, and other tasks resolve those once the container has started."""
    has_new_container = status.container_id != task.status.container_id
    has_started = state.level >= STARTED_DNS_LEVEL and status.is_unstarted != task.status.is_unstarted
    return (has_new_container or has_started) and state.has_dns_records(task)


def mark_task_lost(context: ApplyContext, action: act.MarkTaskLost) -> None:
    """Apply a manager's state transition, for a task whose agent will never report."""
    task = context.state.task(action.task_id)
    transition = _transition_fields(context, task, action.state, Owner.LIVENESS, action.message)
    context.bump_network_revision()
    context.put(task, **transition, endpoint=EndpointState.RELEASED)


def confirm_withdrawal(context: ApplyContext, action: act.ConfirmWithdrawal) -> None:
    draining = _transition_endpoint(context, action.task_id, EndpointState.WITHDRAWING, EndpointState.DRAINING)
    context.put(draining, confirmed_at=context.at)


def release_endpoint(context: ApplyContext, action: act.ReleaseEndpoint) -> None:
    """Allow the agent to stop the task: its connections are closed, or the drain has timed out."""
    released = _transition_endpoint(context, action.task_id, EndpointState.DRAINING, EndpointState.RELEASED)
    context.put(released, dropped_connections=action.dropped_connections)
    context.bump_network_revision()


def remove_task(context: ApplyContext, action: act.RemoveTask) -> None:
    task = context.state.task(action.task_id)
    if not task.status.state.is_terminal:
        raise InvalidTransition(f"task {task.id} is still {task.status.state.name.lower()}")
    if not task.is_reapable:
        raise InvalidTransition(f"task {task.id} may still receive traffic: its endpoint is {task.endpoint}")
    context.state.delete(task)
    context.bump_network_revision()


def _transition_fields(
    context: ApplyContext, task: Task, state: TaskState, owner: Owner, message: str
) -> dict[str, Any]:
    """The fields that change when a task transitions to `state`."""
    check_transition(task.status.state, state, owner)
    status = replace(task.status, state=state, message=message, error="", at=context.at)
    return {"status": status, "state_since": context.at}


def _withdrawal_fields(context: ApplyContext, task: Task) -> dict[str, Any]:
    """The fields that change when a task is to stop. Every withdrawal starts here."""
    if task.endpoint is EndpointState.SERVING:
        revision = context.state.withdrawn_revision = context.bump_network_revision()
        return {"endpoint": EndpointState.WITHDRAWING, "withdrawn_revision": revision, "withdrawn_at": context.at}
    if task.endpoint is EndpointState.ABSENT:
        context.bump_network_revision()
        return {"endpoint": EndpointState.RELEASED}
    return {}


def _transition_endpoint(context: ApplyContext, task_id: str, before: EndpointState, after: EndpointState) -> Task:
    task = context.state.task(task_id)
    if task.endpoint is not before:
        raise InvalidTransition(f"task {task_id}: its endpoint is {task.endpoint}, not {before}")
    return replace(task, endpoint=after)
