"""Decides whether a task may stay on its node, and whether its service's current spec requires replacing it.

As in swarm mode, an update of the placement alone replaces no task that the new placement allows where it is. Such a
task keeps its spec, with the placement it was created with, but the service's placement applies to it.
"""

from collections.abc import Collection

from orchestrator.control.constraints import node_matches, node_may_keep
from orchestrator.control.scheduler.node_load import overcommitted_tasks
from orchestrator.model.node import Availability, Node, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.service import Placement, Service, TaskSpec
from orchestrator.model.task import Task, TaskState
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.unfinished_updates import unplaced


def is_current(state: ClusterState, service: Service, task: Task) -> bool:
    """Whether the task is up to date with the service's current spec (the inverse of swarmkit's `IsTaskDirty`)."""
    if task.spec_version == service.spec_version:
        return True
    return _differs_only_in_placement(service, task) and _satisfies_placement(state, service, task)


def has_other_version(service: Service, task: Task) -> bool:
    """Whether the task differs from the service's current spec in more than the placement."""
    return task.spec_version != service.spec_version and not _differs_only_in_placement(service, task)


def may_stay(state: ClusterState, service: Service, task: Task, overcommitted: frozenset[str] | None = None) -> bool:
    """Whether the task may stay on its node: the node is not drained, matches, and has enough resources.

    `overcommitted` is the result of `overcommitted_tasks` for the node: pass it when checking many tasks.
    """
    node = state.nodes.get(task.node_id)
    if node is None or not node_may_keep(node, effective_spec(service, task)):
        return False
    if task.spec.reservations is None or node.spec.availability is Availability.PAUSE:
        return True
    return task.id not in (overcommitted_tasks(state, node) if overcommitted is None else overcommitted)


def is_kept_by_pause(node: Node | None, service: Service, tasks: Collection[Task]) -> bool:
    """Whether a paused node keeps a global service's tasks though its labels no longer match.

    If the service's constraints have changed instead, the user intends the tasks to be removed.
    """
    if node is None or node.state is NodeState.DOWN or node.spec.availability is not Availability.PAUSE:
        return False
    return bool(tasks) and all(
        task.spec.placement == service.spec.task.placement and node_may_keep(node, task.spec) for task in tasks
    )


def effective_spec(service: Service, task: Task) -> TaskSpec:
    """The task's spec with the placement that currently applies to it.

    While an update is running or paused, the updater handles tasks with an outdated placement.
    """
    status = service.update_status
    has_no_pending_update = status is None or not status.state.is_unfinished
    if (
        has_no_pending_update
        and task.spec_version != service.spec_version
        and _differs_only_in_placement(service, task)
    ):
        return replace(task.spec, placement=service.spec.task.placement)
    return task.spec


def _differs_only_in_placement(service: Service, task: Task) -> bool:
    actual, desired = task.spec, service.spec.task
    if actual.container.image != desired.container.image or actual.force_update != desired.force_update:
        return False  # Fast path for nearly every update.
    if len(task.ports) != len(service.spec.ports) or any(
        port != requested and (requested.published_port or replace(port, published_port=0) != requested)
        for port, requested in zip(task.ports, service.spec.ports, strict=True)
    ):
        return False
    return unplaced(actual) == unplaced(desired)


def _satisfies_placement(state: ClusterState, service: Service, task: Task) -> bool:
    """Whether the service's current placement allows the task on its node. False for an unassigned task."""
    if task.status.state < TaskState.ASSIGNED:
        return False
    node = state.nodes.get(task.node_id)
    placement = service.spec.task.placement or Placement()
    if node is None or not node_matches(node, placement.constraints):
        return False
    limit = placement.max_replicas
    on_node = (other for other in state.tasks_on_node(node.id) if other.service_id == service.id and other.is_live)
    return not limit or sum(1 for _ in on_node) <= limit
