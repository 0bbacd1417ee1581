"""Applies task actions to the state: to the task itself and to its endpoint."""

from typing import Any

from orchestrator.model.errors import TransitionRefused
from orchestrator.model.node import NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.model.task import EndpointState, Task, TaskState
from orchestrator.model.task_transitions import Owner, check_transition
from orchestrator.state import actions as act
from orchestrator.state.cluster_state import Change, ClusterState


def create_task(change: Change, action: act.CreateTask) -> None:
    if action.task.id in change.state.tasks:
        raise TransitionRefused(f"task {action.task.id} exists already")
    service = change.state.services.get(action.task.service_id)
    if service is None:
        raise TransitionRefused(f"service {action.task.service_id} is gone")
    if action.task.spec_version != service.spec_version:
        # The task was planned before a user's update was committed, and no update would ever replace it.
        raise TransitionRefused(f"service {service.id} has a newer spec than task {action.task.id}")
    change.put(
        action.task,
        labels=service.spec.labels,
        ports=service.spec.ports,
        status=replace(action.task.status, state=TaskState.NEW, at=change.at),
        created_at=change.at,
        state_since=change.at,
    )


def allocate_task(change: Change, action: act.AllocateTask) -> None:
    task = change.state.task(action.task_id)
    transition = _transition_fields(change, task, TaskState.PENDING, Owner.ALLOCATOR, "pending task scheduling")
    change.put(task, **transition, attachments=action.attachments, ports=_numbered_ports(change.state, task))
    for attachment in action.attachments:
        network = change.state.network(attachment.network_id)
        change.state.put(replace(network, last_address=attachment.address))


def _numbered_ports(state: ClusterState, task: Task) -> tuple[PortConfig, ...]:
    """The task's ports with the service's allocated port numbers, which the task needs for its whole lifetime."""
    service = state.services.get(task.service_id)
    if service is None or service.spec_version != task.spec_version:
        return task.ports
    allocated = {replace(port, published_port=0): port for port in service.ports}
    return tuple(port if port.published_port else allocated.get(port, port) for port in task.ports)


def assign_task(change: Change, action: act.AssignTask) -> None:
    task = change.state.task(action.task_id)
    if not task.is_desired:
        raise TransitionRefused(f"task {task.id} is no longer desired")
    node = change.state.node(action.node_id)
    if node.state is NodeState.DOWN:
        raise TransitionRefused(f"node {node.id} is down")
    transition = _transition_fields(
        change, task, TaskState.ASSIGNED, Owner.SCHEDULER, "scheduler assigned task to node"
    )
    change.put(task, **transition, node_id=action.node_id, claims=action.claims)
    change.touch_network()


def explain_pending(change: Change, action: act.ExplainPending) -> None:
    task = change.state.task(action.task_id)
    if task.status.state <= TaskState.PENDING:
        change.put(task, status=replace(task.status, error=action.error))


def set_desired_state(change: Change, action: act.SetDesiredState) -> None:
    advance_desired_state(change, change.state.task(action.task_id), action.state)


def advance_desired_state(change: Change, task: Task, desired: TaskState) -> None:
    """Advance the desired state. If this stops a serving task, the same revision removes it from all load balancers."""
    if desired <= task.desired_state:
        return
    updated = replace(task, desired_state=desired)
    # The desired state COMPLETE does not stop a job's task.
    withdrawn = {} if updated.is_desired else _withdrawal_fields(change, task)
    change.put(updated, **withdrawn)


def report_task_status(change: Change, action: act.ReportTaskStatus) -> None:
    """Apply an agent's state transition. An endpoint serves from when its task is running until it terminates.

    The endpoint of an unhealthy task is withdrawn as in a planned stop, because its container still responds.
    """
    task = change.state.task(action.task_id)
    check_transition(task.status.state, action.status.state, Owner.AGENT)
    state = action.status.state
    endpoint: dict[str, Any] = {}
    if state.is_terminal and action.status.still_runs:
        endpoint = _withdrawal_fields(change, task)
    elif state.is_terminal:
        endpoint = {"endpoint": EndpointState.RELEASED}
    elif state is TaskState.RUNNING and task.endpoint is EndpointState.ABSENT:
        endpoint = {"endpoint": EndpointState.SERVING}
    # The container id is one of the task's DNS names.
    is_renamed = action.status.container_id != task.status.container_id and change.state.is_on_named_network(task)
    if endpoint or state.is_terminal or is_renamed:
        change.touch_network()
    change.put(
        task,
        **endpoint,
        status=action.status,
        state_since=task.state_since if state is task.status.state else change.at,
        running_since=task.running_since or (change.at if state is TaskState.RUNNING else 0.0),
    )


def lose_task(change: Change, action: act.LoseTask) -> None:
    """Apply a manager's state transition, for a task whose agent will never report."""
    task = change.state.task(action.task_id)
    transition = _transition_fields(change, task, action.state, Owner.LIVENESS, action.message)
    change.touch_network()
    change.put(task, **transition, endpoint=EndpointState.RELEASED)


def confirm_withdrawal(change: Change, action: act.ConfirmWithdrawal) -> None:
    draining = _transition_endpoint(change, action.task_id, EndpointState.WITHDRAWING, EndpointState.DRAINING)
    change.put(draining, confirmed_at=change.at)


def release_endpoint(change: Change, action: act.ReleaseEndpoint) -> None:
    """Allow the agent to stop the task: its connections are closed, or the drain has timed out."""
    released = _transition_endpoint(change, action.task_id, EndpointState.DRAINING, EndpointState.RELEASED)
    change.put(released, cut_off=action.cut_off)
    change.touch_network()


def remove_task(change: Change, action: act.RemoveTask) -> None:
    task = change.state.task(action.task_id)
    if not task.status.state.is_terminal:
        raise TransitionRefused(f"task {task.id} is still {task.status.state.name.lower()}")
    if not task.is_reapable:
        raise TransitionRefused(f"task {task.id} may still receive traffic: its endpoint is {task.endpoint}")
    change.state.delete(task)
    change.touch_network()


def _transition_fields(change: Change, task: Task, state: TaskState, owner: Owner, message: str) -> dict[str, Any]:
    """The fields that change when a task transitions to `state`."""
    check_transition(task.status.state, state, owner)
    status = replace(task.status, state=state, message=message, error="", at=change.at)
    return {"status": status, "state_since": change.at}


def _withdrawal_fields(change: Change, task: Task) -> dict[str, Any]:
    """The fields that change when a task is to stop. Every withdrawal starts here."""
    if task.endpoint is EndpointState.SERVING:
        revision = change.state.withdrawn_revision = change.touch_network()
        return {"endpoint": EndpointState.WITHDRAWING, "withdrawn_revision": revision, "withdrawn_at": change.at}
    if task.endpoint is EndpointState.ABSENT:
        change.touch_network()
        return {"endpoint": EndpointState.RELEASED}
    return {}


def _transition_endpoint(change: Change, task_id: str, before: EndpointState, after: EndpointState) -> Task:
    task = change.state.task(task_id)
    if task.endpoint is not before:
        raise TransitionRefused(f"task {task_id}: its endpoint is {task.endpoint}, not {before}")
    return replace(task, endpoint=after)
