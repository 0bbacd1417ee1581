"""Validates a service spec, independently of the cluster state.

Behaves as swarmkit's `manager/controlapi/service.go` (`validateServiceSpec`), message by message; in addition, the
labels that disable safeguards must be valid. Pure.
"""

import re
from collections.abc import Iterable

from orchestrator.admission.container_validation import validate_container, validate_references
from orchestrator.control.constraints import ENGINE_LABEL, NODE_LABEL, parse_constraint
from orchestrator.model.container import ContainerSpec
from orchestrator.model.errors import BadConstraint, InvalidArgument, NotSupported
from orchestrator.model.http_ingress import http_ports
from orchestrator.model.node import NodeDescription
from orchestrator.model.service import (
    EndpointMode,
    EndpointSpec,
    PublishMode,
    Resources,
    RestartPolicy,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
)
from orchestrator.model.task import Task
from orchestrator.model.templates import expand_container
from orchestrator.model.zero_loss import zero_loss_settings

MIN_NANO_CPUS = 1_000_000
MIN_MEMORY_BYTES = 4 * 1024 * 1024
MAX_NAME_LENGTH = 63
MAX_PORT = 65535
MAX_REPLICAS = 10_000
"""This orchestrator's own limit. Managers hold every task in memory, which a typo must not exhaust."""

_SPREAD_BY_DEFAULT = ("node.hostname", "node.id")
"""Spread descriptors that need no warning, because tasks are spread over nodes by default."""
_PLACEHOLDER_ID = "x" * 25
"""A placeholder with the length of a real id."""

# The pattern is unambiguous. Another `+` is fine for Go's linear-time matcher, but would make Python backtrack
# exponentially.
_NAME = re.compile(r"[a-zA-Z0-9](?:[-_]*[A-Za-z0-9])*")


def validate_service(spec: ServiceSpec) -> None:
    """Raise `InvalidArgument` for the spec's first error, and `NotSupported` for settings that would be ignored."""
    validate_name(spec.name)
    _validate_task(spec.task)
    validate_container(_expand_with_dummy_task(spec))
    _validate_mode(spec)
    if spec.is_job:
        if spec.update is not None:
            raise InvalidArgument("Jobs may not have an update config")
    else:
        _validate_update(spec.update)
        _validate_update(spec.rollback)
    _validate_endpoint(spec.endpoint)
    zero_loss_settings(spec.labels)
    http_ports(spec.labels, ())


def warnings_for(spec: ServiceSpec) -> list[str]:
    """Warnings for settings without effect: swarm mode accepts unknown placement preferences, and ignores them."""
    descriptors = spec.task.placement.spread if spec.task.placement else ()
    return [
        f"placement preference 'spread={descriptor}' has no effect: use spread={NODE_LABEL}<label> or "
        f"spread={ENGINE_LABEL}<label>"
        for descriptor in descriptors
        if descriptor not in _SPREAD_BY_DEFAULT and not _is_label_descriptor(descriptor)
    ]


def _is_label_descriptor(descriptor: str) -> bool:
    return any(descriptor.startswith(kind) and descriptor != kind for kind in (NODE_LABEL, ENGINE_LABEL))


def validate_name(name: str) -> None:
    """Raise `InvalidArgument` for an invalid service or network name."""
    if not name:
        raise InvalidArgument("meta: name must be provided")
    if not _NAME.fullmatch(name):
        raise InvalidArgument("name must be valid as a DNS name component")
    if len(name) > MAX_NAME_LENGTH:
        raise InvalidArgument(f"name must be {MAX_NAME_LENGTH} characters or fewer")


def _validate_task(task: TaskSpec) -> None:
    _validate_resources(task.limits)
    _validate_resources(task.reservations)
    _validate_restart(task.restart)
    if task.placement is not None:
        _validate_constraints(task.placement.constraints)
        if task.placement.max_replicas < 0:
            raise InvalidArgument("TaskSpec: max replicas per node cannot be negative")
    if any("" in reference.aliases for reference in task.networks):
        raise InvalidArgument("TaskSpec: network alias must not be empty")
    validate_references(task.container)


def _validate_resources(resources: Resources | None) -> None:
    if resources is None:
        return
    if resources.nano_cpus and resources.nano_cpus < MIN_NANO_CPUS:
        raise InvalidArgument(
            f"invalid cpu value {resources.nano_cpus / 1e9:g}: Must be at least {MIN_NANO_CPUS / 1e9:g}"
        )
    if resources.memory_bytes and resources.memory_bytes < MIN_MEMORY_BYTES:
        raise InvalidArgument(f"invalid memory value {resources.memory_bytes}: Must be at least 4MiB")
    for kind, count in resources.generic:
        if count < 0:
            raise InvalidArgument(f"invalid value {count} of generic resource {kind}: must not be negative")


def _validate_restart(policy: RestartPolicy | None) -> None:
    if policy is None:
        return
    if policy.effective_delay < 0:
        raise InvalidArgument("TaskSpec: restart-delay cannot be negative")
    if (policy.window or 0.0) < 0:
        raise InvalidArgument("TaskSpec: restart-window cannot be negative")
    if policy.max_attempts < 0:
        raise InvalidArgument("TaskSpec: restart-max-attempts cannot be negative")


def _validate_constraints(constraints: Iterable[str]) -> None:
    for constraint in constraints:
        try:
            parse_constraint(constraint)
        except InvalidArgument as error:
            raise BadConstraint(str(error)) from error


def _expand_with_dummy_task(spec: ServiceSpec) -> ContainerSpec:
    """The expanded container spec of a task with the shortest possible names. An error in it affects every task."""
    example = Task(
        _PLACEHOLDER_ID, _PLACEHOLDER_ID, spec.name, 1, spec.task, 1, node_id=_PLACEHOLDER_ID, labels=spec.labels
    )
    return expand_container(example, NodeDescription("n"))


def _validate_mode(spec: ServiceSpec) -> None:
    if spec.replicas is not None and spec.replicas < 0:
        raise InvalidArgument("Number of replicas must be non-negative")
    if spec.replicas is not None and spec.replicas > MAX_REPLICAS:
        raise InvalidArgument(f"Number of replicas must not exceed {MAX_REPLICAS}")
    if spec.max_concurrent is not None and spec.max_concurrent > MAX_REPLICAS:
        raise InvalidArgument(f"Maximum concurrent jobs must not exceed {MAX_REPLICAS}")
    if spec.max_concurrent is not None and spec.max_concurrent < 0:
        raise InvalidArgument("Maximum concurrent jobs must not be negative")
    if spec.total_completions is not None and spec.total_completions < 0:
        raise InvalidArgument("Total completed jobs must not be negative")


def _validate_update(config: UpdateConfig | None) -> None:
    if config is None:
        return
    if config.parallelism < 0:
        raise InvalidArgument("TaskSpec: update-parallelism cannot be negative")
    if config.delay < 0:
        raise InvalidArgument("TaskSpec: update-delay cannot be negative")
    if config.effective_monitor < 0:
        raise InvalidArgument("TaskSpec: update-monitor cannot be negative")
    if not 0 <= config.max_failure_ratio <= 1:
        raise InvalidArgument("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1")


def _validate_endpoint(endpoint: EndpointSpec | None) -> None:
    if endpoint is None:
        return
    published: set[tuple[str, int]] = set()
    for port in endpoint.ports:
        if endpoint.mode is EndpointMode.DNSRR and port.publish_mode is PublishMode.INGRESS:
            raise InvalidArgument("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
        if port.protocol == "sctp" and port.publish_mode is PublishMode.INGRESS:
            raise NotSupported(
                f"EndpointSpec: sctp port {port.target_port} cannot be published through the routing mesh, "
                "which balances tcp and udp: publish it with mode=host"
            )
        if not 1 <= port.target_port <= MAX_PORT:
            raise InvalidArgument(f"EndpointSpec: invalid target port {port.target_port}")
        if not 0 <= port.published_port <= MAX_PORT:
            raise InvalidArgument(f"EndpointSpec: invalid published port {port.published_port}")
        if not port.published_port:
            continue
        if (port.protocol, port.published_port) in published:
            raise InvalidArgument("EndpointSpec: duplicate published ports provided")
        published.add((port.protocol, port.published_port))
