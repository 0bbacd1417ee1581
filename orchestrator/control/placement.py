"""Decides whether a task may stay on its node, and whether its service's current spec requires replacing it.

As in swarm mode, an update of the placement alone replaces no task that the new placement allows where it is. Such a
task keeps its spec, with the placement it was created with, but the service's placement applies to it.
"""

from collections.abc import Collection

from orchestrator.control.constraints import node_keeps, node_matches
from orchestrator.control.scheduler.node_load import without_room
from orchestrator.model.node import Availability, Node, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import Placement, Service, ServiceSpec, TaskSpec
from orchestrator.model.task import Task, TaskState
from orchestrator.state.apply_service import template_of
from orchestrator.state.cluster_state import ClusterState


def is_current(state: ClusterState, service: Service, task: Task) -> bool:
    """Whether the task may stay as it is under the service's present spec."""
    if task.spec_version == service.spec_version:
        return True
    return _differs_in_placement_alone(service, task) and _is_allowed(state, service, task)


def has_other_version(service: Service, task: Task) -> bool:
    """Whether the task differs from the service's present spec in more than the placement."""
    return task.spec_version != service.spec_version and not _differs_in_placement_alone(service, task)


def may_stay(state: ClusterState, service: Service, task: Task, crowded: frozenset[str] | None = None) -> bool:
    """Whether the task may stay on its node: not drained, not relabelled against it, not too small for it.

    `crowded` is the result of `without_room` for the node: pass it when you ask about many tasks.
    """
    node = state.nodes.get(task.node_id)
    if node is None or not node_keeps(node, spec_in_force(service, task)):
        return False
    if task.spec.reservations is None or node.spec.availability is Availability.PAUSE:
        return True
    return task.id not in (without_room(state, node) if crowded is None else crowded)


def is_kept_by_pause(node: Node | None, service: Service, tasks: Collection[Task]) -> bool:
    """Whether a paused node keeps a global service's tasks though its labels no longer match.

    If the service's constraints have changed instead, the user wants the tasks gone.
    """
    if node is None or node.state is NodeState.DOWN or node.spec.availability is not Availability.PAUSE:
        return False
    return bool(tasks) and all(
        task.spec.placement == service.spec.task.placement and node_keeps(node, task.spec) for task in tasks
    )


def spec_in_force(service: Service, task: Task) -> TaskSpec:
    """The task's spec with the placement that holds for it now.

    While an update is running or paused, the update decides about tasks with another placement.
    """
    status = service.update_status
    is_settled = status is None or not (status.state.is_active or status.state.is_paused)
    if is_settled and task.spec_version != service.spec_version and _differs_in_placement_alone(service, task):
        return replace(task.spec, placement=service.spec.task.placement)
    return task.spec


def _differs_in_placement_alone(service: Service, task: Task) -> bool:
    mine, wanted = task.spec, service.spec.task
    if mine.container.image != wanted.container.image or mine.force_update != wanted.force_update:
        return False  # Nearly every update: no need to look closer.
    if len(task.ports) != len(service.spec.ports) or any(
        port != asked and (asked.published_port or replace(port, published_port=0) != asked)
        for port, asked in zip(task.ports, service.spec.ports, strict=True)
    ):
        return False
    return _template(mine) == _template(wanted)


def _template(spec: TaskSpec) -> TaskSpec:
    return template_of(ServiceSpec("", replace(spec, placement=None)))


def _is_allowed(state: ClusterState, service: Service, task: Task) -> bool:
    """Whether the service's present placement allows the task on its node. Without a node it is allowed."""
    if task.status.state < TaskState.ASSIGNED:
        return False
    node = state.nodes.get(task.node_id)
    placement = service.spec.task.placement or Placement()
    if node is None or not node_matches(node, placement.constraints):
        return False
    limit = placement.max_replicas
    here = (other for other in state.tasks_on_node(node.id) if other.service_id == service.id and other.is_live)
    return not limit or sum(1 for _ in here) <= limit
