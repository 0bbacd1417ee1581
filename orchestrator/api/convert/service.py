"""Converts services, task templates and resources between Docker's JSON and the model."""

from typing import Any

from orchestrator.api.convert.container import container_from_wire, container_to_wire
from orchestrator.api.convert.units import cluster_object, convert_struct, map_optional, parse_enum, timestamp
from orchestrator.api.errors import BadRequest
from orchestrator.api.wire import common
from orchestrator.api.wire import service as wire
from orchestrator.api.wire.common import JSONObject, docker_object
from orchestrator.model.errors import NotSupported
from orchestrator.model.replacing import replace
from orchestrator.model.service import (
    EndpointMode,
    EndpointSpec,
    Placement,
    PortConfig,
    PublishMode,
    Resources,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateStatus,
    sum_by_kind,
)

_PROTOCOLS = ("tcp", "udp", "sctp")
_CONTAINER = "container"


def spec_from_wire(spec: wire.ServiceSpec) -> ServiceSpec:
    """Convert a service spec, leaving network targets unresolved. Raises `BadRequest`."""
    template = spec.task_template or wire.TaskSpec()
    task = template_from_wire(replace(template, networks=template.networks or spec.networks))
    mode = _mode_from_wire(spec.mode or wire.ServiceMode())
    converted = convert_struct(spec, ServiceSpec, task=task, endpoint=None, **mode)
    return replace(converted, endpoint=map_optional(_endpoint_from_wire, spec.endpoint))


def spec_to_wire(spec: ServiceSpec) -> wire.ServiceSpec:
    template = template_to_wire(spec.task, of_service=True)
    return convert_struct(spec, wire.ServiceSpec, task_template=template, mode=_mode_to_wire(spec))


def service_to_wire(service: Service, status: JSONObject | None = None) -> JSONObject:
    """Convert a service, including its task counts if the client requested them."""
    spec = spec_to_wire(service.spec)
    return cluster_object(
        service,
        spec=spec,
        previous_spec=map_optional(spec_to_wire, service.last_spec),
        endpoint=docker_object(
            spec=spec.endpoint or {},
            ports=[convert_struct(port, common.PortConfig) for port in service.ports],
            virtual_ips=[docker_object(network_id=network, addr=addr) for network, addr in service.virtual_ips],
        ),
        update_status=map_optional(_status_to_wire, service.update_status),
        service_status=status,
        job_status={
            "JobIteration": docker_object(index=service.job_iteration),
            "LastExecution": timestamp(service.job_executed_at),
        }
        if service.spec.is_job
        else None,
    )


def _port_from_wire(port: common.PortConfig) -> PortConfig:
    # Case-insensitive, as in moby.
    protocol = port.protocol.lower() or "tcp"
    if protocol not in _PROTOCOLS:
        raise BadRequest(f'invalid port protocol: "{port.protocol}"')
    publish_mode = parse_enum(PublishMode, port.publish_mode.lower(), PublishMode.INGRESS)
    return convert_struct(port, PortConfig, protocol=protocol, publish_mode=publish_mode)


def _endpoint_from_wire(endpoint: wire.EndpointSpec) -> EndpointSpec:
    return EndpointSpec(
        mode=parse_enum(EndpointMode, endpoint.mode.lower(), EndpointMode.VIP),
        ports=tuple(_port_from_wire(port) for port in endpoint.ports),
    )


def _mode_from_wire(mode: wire.ServiceMode) -> dict[str, Any]:
    """The fields of a service spec that determine the number of tasks."""
    if sum(part is not None for part in (mode.replicated, mode.global_, mode.replicated_job, mode.global_job)) > 1:
        raise BadRequest("must specify only one service mode")
    if mode.global_ is not None:
        return {"mode": ServiceMode.GLOBAL}
    if mode.global_job is not None:
        return {"mode": ServiceMode.GLOBAL_JOB}
    if (job := mode.replicated_job) is not None:
        max_concurrent = 1 if job.max_concurrent is None else job.max_concurrent
        total = max_concurrent if job.total_completions is None else job.total_completions
        return {"mode": ServiceMode.REPLICATED_JOB, "max_concurrent": max_concurrent, "total_completions": total}
    replicas = 1 if mode.replicated is None or mode.replicated.replicas is None else mode.replicated.replicas
    return {"mode": ServiceMode.REPLICATED, "replicas": replicas}


def _mode_to_wire(spec: ServiceSpec) -> wire.ServiceMode:
    match spec.mode:
        case ServiceMode.REPLICATED:
            return wire.ServiceMode(replicated=wire.ReplicatedService(replicas=spec.desired_replicas))
        case ServiceMode.GLOBAL:
            return wire.ServiceMode(global_=wire.GlobalService())
        case ServiceMode.REPLICATED_JOB:
            return wire.ServiceMode(replicated_job=convert_struct(spec, wire.ReplicatedJob))
        case ServiceMode.GLOBAL_JOB:
            return wire.ServiceMode(global_job=wire.GlobalService())


def _status_to_wire(status: UpdateStatus) -> JSONObject:
    return docker_object(
        state=status.state,
        started_at=timestamp(status.started_at),
        completed_at=map_optional(timestamp, status.completed_at),
        message=status.message,
    )


def template_from_wire(template: wire.TaskSpec) -> TaskSpec:
    """Convert a task template. Raises `BadRequest`."""
    if template.runtime == "plugin" or template.plugin_spec is not None:
        raise NotSupported("services that install plugins are not supported: only containers run as tasks")
    if template.runtime not in ("", _CONTAINER):
        raise BadRequest("unsupported runtime")
    if template.network_attachment_spec is not None:
        raise NotSupported("tasks that only attach a network are not supported")
    if template.container_spec is None:
        raise BadRequest("mismatched Runtime and *Spec fields")
    resources = template.resources or wire.ResourceRequirements()
    return convert_struct(
        template,
        TaskSpec,
        container=container_from_wire(template.container_spec),
        limits=map_optional(lambda limits: convert_struct(limits, Resources), resources.limits),
        reservations=map_optional(resources_from_wire, resources.reservations),
        placement=map_optional(_placement_from_wire, template.placement),
    )


def template_to_wire(template: TaskSpec, *, of_service: bool) -> wire.TaskSpec:
    """Convert a task template. The runtime is included only for services."""
    return convert_struct(
        template,
        wire.TaskSpec,
        container_spec=container_to_wire(template.container),
        # The object is present even without limits and reservations, because the stock clients always send it.
        resources=convert_struct(
            template,
            wire.ResourceRequirements,
            reservations=map_optional(resources_to_wire, template.reservations),
        ),
        placement=map_optional(_placement_to_wire, template.placement),
        runtime=_CONTAINER if of_service else "",
    )


def _placement_from_wire(placement: wire.Placement) -> Placement:
    return convert_struct(
        placement,
        Placement,
        spread=tuple(each.spread.spread_descriptor for each in placement.preferences if each.spread is not None),
        platforms=tuple((platform.architecture, platform.os) for platform in placement.platforms),
    )


def _placement_to_wire(placement: Placement) -> wire.Placement:
    return convert_struct(
        placement,
        wire.Placement,
        preferences=tuple(
            wire.PlacementPreference(spread=wire.SpreadOver(spread_descriptor=label)) for label in placement.spread
        ),
        platforms=tuple(common.Platform(architecture=architecture, os=os) for architecture, os in placement.platforms),
    )


def resources_from_wire(resources: common.Resources) -> Resources:
    """Convert a task's reservations, summing the amounts of each kind."""
    discrete = (item.discrete_resource_spec for item in resources.generic_resources)
    names = (item.named_resource_spec for item in resources.generic_resources)
    return convert_struct(
        resources,
        Resources,
        generic=sum_by_kind((spec.kind, spec.value) for spec in discrete if spec is not None),
        named=tuple(sorted((name.kind, name.value) for name in names if name is not None)),
    )


def resources_to_wire(resources: Resources) -> common.Resources:
    """Convert a node's resources or a task's reservations."""
    generic = (*map(_discrete_resource, resources.generic), *map(_named_resource, resources.named))
    return convert_struct(resources, common.Resources, generic_resources=generic)


def assigned_resources_to_wire(assigned_generic_resources: tuple[tuple[str, str], ...]) -> common.GenericResources:
    """Convert a task's assigned generic resources. As in the engine, a number is an amount, never a name."""
    return tuple(
        _discrete_resource((kind, int(value)))
        if value.isascii() and value.isdigit()
        else _named_resource((kind, value))
        for kind, value in assigned_generic_resources
    )


def _discrete_resource(resource: tuple[str, int]) -> common.GenericResource:
    kind, value = resource
    return common.GenericResource(discrete_resource_spec=common.DiscreteResource(kind=kind, value=value))


def _named_resource(resource: tuple[str, str]) -> common.GenericResource:
    kind, value = resource
    return common.GenericResource(named_resource_spec=common.NamedResource(kind=kind, value=value))
