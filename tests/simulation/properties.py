"""The properties of a history: minimum availability while it runs, and convergence at its end. Pure."""

from collections.abc import Collection

from orchestrator.control.constraints import node_matches
from orchestrator.control.placement import is_current
from orchestrator.control.restart import should_restart
from orchestrator.control.slots import Slot, has_self_terminated, slots_of
from orchestrator.model.service import Service, ServiceMode, UpdateConfig, UpdateOrder
from orchestrator.model.task import Task, TaskState
from orchestrator.state.cluster_state import ClusterState
from tests.fakes.invariants import unsettled
from tests.fakes.simulated_cluster import SimulatedCluster


def has_converged(state: ClusterState, service: Service) -> bool:
    """Whether exactly the service's desired tasks are running."""
    status = service.update_status
    tasks = [task for task in state.tasks_of_service(service.id) if task.is_live]
    return (
        not (status and status.state.is_active)
        and len(tasks) == service.spec.desired_replicas
        and all(task.status.state is TaskState.RUNNING and is_current(state, service, task) for task in tasks)
    )


def min_ready(service: Service, replicas: int, config: UpdateConfig) -> int:
    """The number of tasks that must stay ready while the service is updated and scaled to `replicas`."""
    desired = min(service.spec.desired_replicas, replicas)
    missing = 0 if config.order is UpdateOrder.START_FIRST else config.parallelism or desired
    if desired > 1 and (service.spec.ports or service.spec.task.networks):
        missing = min(missing, desired - 1)
    return desired - missing


def problems_of(cluster: SimulatedCluster, failed_nodes: Collection[str]) -> list[str]:
    """The remaining differences from the desired state; `failed_nodes` lists the permanently failed nodes."""
    problems = unsettled(cluster.state)
    problems.extend(
        f"{node.id} is {node.state}"
        for node in cluster.state.nodes.values()
        if node.is_ready is (node.id in failed_nodes)
    )
    for service in cluster.state.services.values():
        find_problems = _job_problems if service.spec.is_job else _service_problems
        problems.extend(find_problems(cluster.state, service))
    if cluster.plan.actions:
        problems.append("the plan is not empty")
    return problems


def _service_problems(state: ClusterState, service: Service) -> list[str]:
    problems = []
    status = service.update_status
    if status is not None and status.state.is_active:
        problems.append(f"{service.name} is {status.state}")
    slots = slots_of(state, service)
    if service.spec.mode is ServiceMode.REPLICATED and len(slots) != service.spec.desired_replicas:
        problems.append(f"{service.name} has {len(slots)} slots")
    problems.extend(
        f"{task.container_name} is outdated"
        for slot in slots
        if not _has_exhausted_restarts(service, slot)
        for task in slot.live
        if not is_current(state, service, task) and not _is_on_paused_node(state, service, task)
    )
    if service.spec.task.restart is None and any(slot.is_finished for slot in slots):
        problems.append(f"{service.name} has slots that are not restarted")
    return problems


def _job_problems(state: ClusterState, service: Service) -> list[str]:
    """A job with an unlimited restart policy must have reached its completions."""
    tasks = [task for task in state.tasks_of_service(service.id) if task.job_iteration == service.job_iteration]
    completed = sum(task.status.state is TaskState.COMPLETE for task in tasks)
    desired = service.spec.total_completions
    if desired is None:
        constraints = service.spec.task.placement.constraints if service.spec.task.placement else ()
        # A failed node runs nothing, and a paused node starts nothing new.
        desired = sum(node.accepts_tasks and node_matches(node, constraints) for node in state.nodes.values())
    has_restart_limit = service.spec.task.restart is not None
    return (
        [] if has_restart_limit or completed >= desired else [f"{service.name} has completed {completed} of {desired}"]
    )


def _has_exhausted_restarts(service: Service, slot: Slot) -> bool:
    """Whether the slot's task of the current spec failed and may not be restarted. The old task then keeps serving."""
    return any(
        task.spec_version == service.spec_version
        and has_self_terminated(task)
        and not should_restart(task, task.state_since)
        for task in slot.tasks
    )


def _is_on_paused_node(state: ClusterState, service: Service, task: Task) -> bool:
    """Whether this is a global task on a paused node, which is not updated until the node is active again."""
    return service.spec.mode is ServiceMode.GLOBAL and not state.nodes[task.node_id].accepts_tasks
