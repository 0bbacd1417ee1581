"""What a user's change does to the update in progress, and to the spec that an automatic rollback restores.

Swarm mode starts a new update at every change, and rolls back to the spec before that change. After a scaling, that is
the version that has just failed. Here an update belongs to its version, and goes on until a change asks for another.
"""

from orchestrator.model.labels import Labels
from orchestrator.model.replacing import replace
from orchestrator.model.service import RollbackTarget, Service, ServiceSpec, TaskSpec, UpdateStatus, with_defaults
from orchestrator.model.task import EndpointState
from orchestrator.state.cluster_state import ClusterState


def template_of(spec: ServiceSpec) -> TaskSpec:
    """The task template, normalized to ignore differences that do not require new tasks.

    docker-py sends back the values that `insertDefaults` filled in, and scaling with it must not replace every task.
    New registry credentials do not affect a task that already has its image (swarmkit's `task.go`).
    """
    task = with_defaults(spec).task
    return replace(task, container=replace(task.container, registry_auth=""))


def unplaced(task: TaskSpec) -> TaskSpec:
    """The normalized template without its placement, which all tasks of one version share."""
    return replace(template_of(ServiceSpec("", task)), placement=None)


def continued_status(before: Service, spec: ServiceSpec, new_status: UpdateStatus) -> UpdateStatus | None:
    """The status of the update that a change to `spec` leaves running or resumes; None if there is no such update."""
    status = before.update_status
    if status is None or not status.state.is_unfinished or not _is_same_version(before.spec, spec):
        return None
    return status if status.state.is_active else new_status


def rollback_target_after(
    state: ClusterState, before: Service, after: Service, *, is_retry: bool = False
) -> RollbackTarget | None:
    """The last version that served, as of this change. A retry forces new tasks of an unfinished update's version."""
    is_unfinished = before.update_status is not None and before.update_status.state.is_unfinished
    earlier = before.automatic_rollback if is_unfinished else None
    if is_unfinished and _is_same_version(before.spec, after.spec):
        return earlier and replace(earlier, spec=_with_changes(earlier.spec, before.spec, after.spec))
    if earlier is not None and (is_retry or not _has_taken_over(state, before)):
        return earlier
    return RollbackTarget(before.spec, before.spec_version) if before.spec_version != after.spec_version else None


def _is_same_version(before: ServiceSpec, after: ServiceSpec) -> bool:
    """Whether a change replaces no task, except those that a new placement moves."""
    return before.ports == after.ports and unplaced(before.task) == unplaced(after.task)


def _has_taken_over(state: ClusterState, service: Service) -> bool:
    """Whether only tasks of the unfinished update's version serve, and none has failed."""
    if service.update_status is not None and service.update_status.failed_task_ids:
        return False
    serving = [task for task in state.tasks_of_service(service.id) if task.endpoint is EndpointState.SERVING]
    template = unplaced(service.spec.task)
    return bool(serving) and all(unplaced(task.spec) == template for task in serving)


def _with_changes(target: ServiceSpec, before: ServiceSpec, after: ServiceSpec) -> ServiceSpec:
    """Apply a change that was made during an update to its rollback target, so that a rollback does not undo it."""
    before_full, after_full = with_defaults(before), with_defaults(after)
    return replace(
        target,
        replicas=target.replicas if before.desired_replicas == after.desired_replicas else after.replicas,
        update=target.update if before_full.update == after_full.update else after.update,
        rollback=target.rollback if before_full.rollback == after_full.rollback else after.rollback,
        labels=_with_changed_labels(target.labels, dict(before.labels), dict(after.labels)),
    )


def _with_changed_labels(target: Labels, before: dict[str, str], after: dict[str, str]) -> Labels:
    kept = {key: value for key, value in target if key in after or key not in before}
    changed = {key: value for key, value in after.items() if before.get(key) != value}
    return tuple(sorted((kept | changed).items()))
