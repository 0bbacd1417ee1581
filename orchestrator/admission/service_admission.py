"""Checks a valid service spec against the current cluster state, and determines how an update is applied.

Behaves as swarmkit's `manager/controlapi/service.go`. `state.apply` rechecks what must hold at commit; this module
produces Docker's error messages. Pure.
"""

from orchestrator.model.errors import FailedPrecondition, InvalidArgument, NotSupported
from orchestrator.model.network import Network
from orchestrator.model.replacing import replace
from orchestrator.model.service import PublishMode, Service, ServiceSpec, with_defaults
from orchestrator.state.actions import UpdateService
from orchestrator.state.apply_files import check_files_exist
from orchestrator.state.apply_network import check_networks_exist
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import ADDED_IN_LEVEL
from orchestrator.state.ports import port_conflicts


def admit_service(state: ClusterState, spec: ServiceSpec, service: Service | None = None) -> None:
    """Raise a `ClusterError` if the spec is not admissible for a new service, or as an update of `service`."""
    _check_networks(state, spec)
    if service is not None:
        if service.spec.mode is not spec.mode:
            raise NotSupported("service mode change is not allowed")
        if service.name != spec.name:
            raise NotSupported("renaming services is not supported")
    check_files_exist(state, spec)
    if service is None or service.spec.endpoint != spec.endpoint:
        _check_ports(state, spec, service)


def admit_rollback(state: ClusterState, service: Service) -> None:
    """Raise a `ClusterError` if there is no previous spec, or if it references a removed object."""
    if service.previous_spec is None:
        raise FailedPrecondition(f"service {service.id} does not have a previous spec")
    check_networks_exist(state, service.previous_spec)
    check_files_exist(state, service.previous_spec)


def _check_networks(state: ClusterState, spec: ServiceSpec) -> None:
    # A new cluster has no ingress network for its first milliseconds, which must not cause a rejection.
    was_removed = state.ingress is None and state.cluster is not None and state.cluster.has_had_ingress
    if was_removed and any(port.publish_mode is PublishMode.INGRESS for port in spec.ports):
        raise FailedPrecondition("service needs ingress network, but no ingress network is present")
    for reference in spec.task.networks:
        network: Network | None = state.networks.get(reference.network_id)
        if network is not None and network.ingress:
            raise InvalidArgument(f'Service cannot be explicitly attached to the ingress network "{network.name}"')


def _check_ports(state: ClusterState, spec: ServiceSpec, service: Service | None) -> None:
    for port, holder in port_conflicts(state, spec.ports, service.id if service is not None else ""):
        mode = "a host-published port" if port.publish_mode is PublishMode.HOST else "an ingress port"
        raise InvalidArgument(
            f"port '{port.published_port}' is already in use by service '{holder.name}' ({holder.id}) as {mode}"
        )


def update_actions(state: ClusterState, service: Service, version: int, spec: ServiceSpec) -> tuple[UpdateService, ...]:
    """The batch that updates the service while keeping the last different version as the rollback target.

    In Docker, a rollback after a no-op update, such as a second `stack deploy`, is also a no-op. Here such an update is
    marked as a redeploy, so the state keeps the rollback target.
    """
    update = UpdateService(service.id, version, spec)
    if service.previous_spec is None or spec.is_job or state.level < ADDED_IN_LEVEL["UpdateService.repeats"]:
        return (update,)
    return (replace(update, is_redeploy=_is_redeploy(service, spec)),)


def _is_redeploy(service: Service, spec: ServiceSpec) -> bool:
    """Whether the spec equals the current one, or only retries an update that has not succeeded."""
    before, after = _normalized(service.spec), _normalized(spec)
    status = service.update_status
    if status is not None and status.state.is_unfinished:
        after = replace(after, task=replace(after.task, force_update=before.task.force_update))
    return before == after


def _normalized(spec: ServiceSpec) -> ServiceSpec:
    """The spec with defaults filled in, and without registry credentials."""
    full = with_defaults(spec)
    return replace(full, task=replace(full.task, container=replace(full.task.container, registry_auth="")))
