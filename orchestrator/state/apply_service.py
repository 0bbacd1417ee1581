"""Applies service actions to the state."""

from collections.abc import Mapping

from orchestrator.model.errors import AlreadyExists, FailedPrecondition, InvalidArgument, OutOfSequence
from orchestrator.model.replacing import replace
from orchestrator.model.service import PublishMode, RollbackTarget, Service, ServiceSpec, UpdateState, UpdateStatus
from orchestrator.model.task import TaskState
from orchestrator.state import actions as act
from orchestrator.state.apply_files import check_files_exist
from orchestrator.state.apply_network import check_networks_exist
from orchestrator.state.apply_task import advance_desired_state
from orchestrator.state.cluster_state import ApplyContext, ClusterState
from orchestrator.state.levels import LASTING_UPDATES_LEVEL, STABLE_VERSIONS_LEVEL
from orchestrator.state.ports import port_conflicts
from orchestrator.state.unfinished_updates import continued_status, rollback_target_after, template_of


def create_service(context: ApplyContext, action: act.CreateService) -> None:
    service = action.service
    if context.state.service_named(service.name) is not None:
        raise AlreadyExists(f"name conflicts with an existing object: service {service.name} already exists")
    check_references(context.state, service.spec, service.id)
    context.put(service, spec_version=context.index, created_at=context.at)
    context.bump_network_revision()


def update_service(context: ApplyContext, action: act.UpdateService) -> None:
    """Replace the service's spec, and start an update if its tasks no longer match it."""
    service = context.state.service(action.service_id)
    if service.version != action.version:
        raise OutOfSequence
    if action.spec.name != service.spec.name:
        raise InvalidArgument("renaming services is not supported")
    if action.spec.mode is not service.spec.mode:
        raise InvalidArgument("service mode change is not allowed")
    check_references(context.state, action.spec, service.id)
    updated = replace(
        service,
        spec=action.spec,
        spec_version=_version_of_template(context, service, action.spec),
        spec_before_redeploy=service.spec if action.is_redeploy else None,
    )
    if not action.is_redeploy:
        updated = replace(updated, previous_spec=service.spec, previous_spec_version=service.spec_version)
    status = UpdateStatus(UpdateState.UPDATING, context.at, message="update in progress")
    updated = replace(updated, update_status=status if _has_outdated_tasks(context, updated) else None)
    _put_changed(context, service, updated, status, is_retry=action.is_redeploy)


def rollback_service(context: ApplyContext, action: act.RollbackService) -> None:
    """Restore an earlier spec; tasks that were created from it are up to date again."""
    service = context.state.service(action.service_id)
    by_user = action.version is not None
    if by_user and service.version != action.version:
        raise OutOfSequence
    target = None if by_user else service.rollback_target
    if target is None and service.previous_spec is not None:
        target = RollbackTarget(service.previous_spec, service.previous_spec_version)
    versions = (service.spec_version, target.spec_version if target else 0)
    if action.expected_spec_versions not in (None, versions):
        raise OutOfSequence
    if target is None:
        raise FailedPrecondition(f"service {service.name} does not have a previous spec")
    check_references(context.state, target.spec, service.id)
    status = UpdateStatus(UpdateState.ROLLBACK_STARTED, context.at, message=action.message)
    restored = replace(
        service,
        spec=target.spec,
        spec_version=target.spec_version,
        # A user can undo a rollback with another rollback. The updater never restores the spec that failed.
        previous_spec=service.spec if by_user else None,
        previous_spec_version=service.spec_version if by_user else 0,
        spec_before_redeploy=None,
        rollback_target=None,
        update_status=status,
    )
    if by_user or restored.spec.is_job:
        _put_changed(context, service, restored, status)
        return
    context.put(restored)
    context.bump_network_revision()


def _put_changed(
    context: ApplyContext, before: Service, after: Service, new_status: UpdateStatus, *, is_retry: bool = False
) -> None:
    """Store a user's change. `new_status` resumes a paused update."""
    if after.spec.is_job:
        after = _next_iteration(context, after)
    elif context.state.level >= LASTING_UPDATES_LEVEL:
        after = replace(
            after,
            update_status=continued_status(before, after.spec, new_status) or after.update_status,
            rollback_target=rollback_target_after(context.state, before, after, is_retry=is_retry),
        )
    context.put(after)
    context.bump_network_revision()


def set_update_status(context: ApplyContext, action: act.SetUpdateStatus) -> None:
    """Record the progress of the running update, a failure that was reported after its end, or a new update."""
    service = context.state.service(action.service_id)
    before = service.update_status
    is_active = before is not None and before.state.is_active
    begins = not is_active and action.status.state is UpdateState.UPDATING
    is_same_update = before is not None and before.started_at == action.status.started_at and not before.state.is_paused
    continues = is_same_update and (is_active or context.state.level >= LASTING_UPDATES_LEVEL)
    if service.spec_version != action.spec_version or not (begins or continues):
        raise OutOfSequence
    _put_keeping_version(context, replace(service, update_status=action.status))


def allocate_service(context: ApplyContext, action: act.AllocateService) -> None:
    service = context.state.service(action.service_id)
    _put_keeping_version(context, replace(service, ports=action.ports, virtual_ips=action.virtual_ips))
    _propagate_virtual_ips(context, service.id, dict(action.virtual_ips))
    for network_id, address in action.virtual_ips:
        network = context.state.networks.get(network_id)
        if network is not None and (network_id, address) not in service.virtual_ips:
            context.state.put(replace(network, last_address=address.partition("/")[0]))
    context.bump_network_revision()


def _propagate_virtual_ips(context: ApplyContext, service_id: str, virtual_ips: Mapping[str, str]) -> None:
    """Add the service's virtual IPs to tasks that were allocated before the service had them."""
    for task in context.state.tasks_of_service(service_id):
        attachments = tuple(
            attachment
            if attachment.virtual_ip
            else replace(attachment, virtual_ip=virtual_ips.get(attachment.network_id, "").partition("/")[0])
            for attachment in task.attachments
        )
        if attachments != task.attachments:
            context.put(task, attachments=attachments)


def remove_service(context: ApplyContext, action: act.RemoveService) -> None:
    """Remove the service and mark its tasks for removal. Each task is withdrawn and drained before it stops."""
    service = context.state.service(action.service_id)
    for task in context.state.tasks_of_service(service.id):
        advance_desired_state(context, task, TaskState.REMOVE)
    context.state.delete(service)
    context.bump_network_revision()


def check_references(state: ClusterState, spec: ServiceSpec, service_id: str) -> None:
    """Raise a `ClusterError` if the spec references a missing object or a port that is in use.

    This covers networks, secrets and configs that are missing or being removed, and ports that another service
    publishes in ingress mode.
    """
    check_networks_exist(state, spec)
    _check_ports_free(state, spec, service_id)
    check_files_exist(state, spec)


def _check_ports_free(state: ClusterState, spec: ServiceSpec, service_id: str) -> None:
    """Check only ingress ports against each other: managers of all versions must reach the same result."""
    requested = [port for port in spec.ports if port.publish_mode is PublishMode.INGRESS]
    for port, holder in port_conflicts(state, requested, service_id):
        if port.publish_mode is PublishMode.INGRESS:
            raise InvalidArgument(
                f"port '{port.published_port}' is already in use by service '{holder.name}' ({holder.id})"
            )


def _put_keeping_version(context: ApplyContext, service: Service) -> None:
    """Store a change made by the orchestrator. The version is kept, so that it does not conflict with user updates."""
    if context.state.level < STABLE_VERSIONS_LEVEL:
        context.put(service)
    else:
        context.state.put(replace(service, updated_at=context.at))


def _next_iteration(context: ApplyContext, job: Service) -> Service:
    """Start the job's next iteration, as every update of a job does (swarmkit's `JobStatus`)."""
    return replace(job, job_iteration=job.job_iteration + 1, job_executed_at=context.at, update_status=None)


def _version_of_template(context: ApplyContext, service: Service, spec: ServiceSpec) -> int:
    """The spec version for new tasks: a new one, unless the task template equals that of a spec that is kept.

    If a user reverts an update with another update, the tasks that were not replaced yet are thus up to date again.
    """
    if _same_template(service.spec, spec):
        return service.spec_version
    if service.previous_spec is not None and _same_template(service.previous_spec, spec):
        return service.previous_spec_version
    if service.rollback_target is not None and _same_template(service.rollback_target.spec, spec):
        return service.rollback_target.spec_version
    return context.index


def _same_template(before: ServiceSpec, after: ServiceSpec) -> bool:
    return before.ports == after.ports and template_of(before) == template_of(after)


def _has_outdated_tasks(context: ApplyContext, service: Service) -> bool:
    tasks = context.state.tasks_of_service(service.id)
    # Tasks are ordered oldest first, so this keeps each slot's latest task, even one that will not be restarted.
    latest = {(task.slot, "" if task.slot else task.node_id): task for task in tasks}
    candidates = (*(task for task in tasks if task.is_desired), *latest.values())
    return any(t.spec_version != service.spec_version and t.desired_state < TaskState.REMOVE for t in candidates)
