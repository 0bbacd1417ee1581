"""Builds, reads and modifies service specifications in the format of the Docker Engine API. Pure."""

from __future__ import annotations

import dataclasses
import hashlib
import json
from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Literal, TypeAlias

from pytest_swarm.cluster.services.service_options import (
    NANOSECONDS,
    Healthcheck,
    Order,
    ServiceOptions,
    nanoseconds,
    with_options,
)
from pytest_swarm.cluster.services.service_options import Spec as Spec
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.runtime.values import integer_between

PublishMode = Literal["ingress", "host"]
EndpointMode = Literal["vip", "dnsrr"]
ServiceMode = Literal["replicated", "global"]
Replicas: TypeAlias = Annotated[int, integer_between(0, 10_000)]

_DEFAULT_GRACE_SECONDS = 10.0
NAMESPACE_LABEL = "com.docker.stack.namespace"  # the name of a service's stack, which prefixes the service's name


@dataclasses.dataclass(frozen=True)
class Deployment:
    """The main arguments of `deploy`. Times are seconds; None leaves the choice to the orchestrator."""

    image: str
    name: str
    replicas: int = 3
    publish: Mapping[int, int] = dataclasses.field(default_factory=dict)
    publish_mode: PublishMode = "ingress"
    order: Order = "stop-first"
    parallelism: int = 1
    delay: float = 0.0
    monitor: float | None = None
    stop_grace_period: float | None = None
    command: Sequence[str] | None = None
    args: Sequence[str] | None = None
    # Hidden from assertion messages, because a value may be a secret.
    env: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    constraints: Sequence[str] = ()
    healthcheck: Healthcheck | None = None
    networks: Sequence[str] = ()
    endpoint_mode: EndpointMode = "vip"
    mode: ServiceMode = "replicated"

    @property
    def stack(self) -> str:
        """The name of the service's stack; empty if it belongs to none."""
        return self.labels.get(NAMESPACE_LABEL, "")


@dataclasses.dataclass(frozen=True)
class UpdatePolicy:
    """How a service is updated. A `monitor_seconds` of 0 selects the orchestrator's default."""

    order: str
    parallelism: int
    delay_seconds: float
    monitor_seconds: float
    failure_action: str
    max_failure_ratio: float


def update_policy(spec: Mapping[str, Any]) -> UpdatePolicy:
    """Read a specification's update policy, with the API's defaults for missing fields.

    A service without a policy is updated one task at a time; a policy without a parallelism updates all at once.
    """
    config = spec.get("UpdateConfig")
    if config is None:
        config = {"Parallelism": 1}
    return UpdatePolicy(
        order=config.get("Order") or "stop-first",
        parallelism=config.get("Parallelism", 0),
        delay_seconds=config.get("Delay", 0) / NANOSECONDS,
        monitor_seconds=config.get("Monitor", 0) / NANOSECONDS,
        failure_action=config.get("FailureAction") or "pause",
        max_failure_ratio=config.get("MaxFailureRatio", 0.0),
    )


def stop_grace_seconds(spec: Mapping[str, Any]) -> float:
    container = (spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}
    given = container.get("StopGracePeriod")
    return _DEFAULT_GRACE_SECONDS if given is None else given / NANOSECONDS


def service_spec(deployment: Deployment) -> Spec:
    """Build the body of `POST /services/create`."""
    ports = [
        {"Protocol": "tcp", "PublishedPort": published, "TargetPort": target, "PublishMode": deployment.publish_mode}
        for published, target in deployment.publish.items()
    ]
    spec = {
        "Name": deployment.name,
        "TaskTemplate": {"ContainerSpec": {"Image": deployment.image}},
        "Mode": {"Global": {}} if deployment.mode == "global" else {"Replicated": {"Replicas": deployment.replicas}},
        "UpdateConfig": {"FailureAction": "pause"},
        "EndpointSpec": {"Mode": deployment.endpoint_mode, "Ports": ports},
    }
    options = {name: value for name, value in vars(deployment).items() if name in ServiceOptions.__annotations__}
    return with_options(spec, options, {})


def deployment_of(spec: Mapping[str, Any]) -> Deployment:
    """Reconstruct the `deploy` arguments that load runs and reports need, for a service deployed by other means."""
    endpoint = spec.get("EndpointSpec") or {}
    ports = [port for port in endpoint.get("Ports") or () if port.get("Protocol", "tcp") == "tcp"]
    policy = update_policy(spec)
    return Deployment(
        image=image_of(spec),
        name=spec["Name"],
        replicas=int((spec["Mode"].get("Replicated") or {}).get("Replicas", 1)),
        publish={port["PublishedPort"]: port["TargetPort"] for port in ports if port.get("PublishedPort")},
        publish_mode="host" if any(port.get("PublishMode") == "host" for port in ports) else "ingress",
        order="start-first" if policy.order == "start-first" else "stop-first",
        parallelism=policy.parallelism,
        labels=spec.get("Labels") or {},
        endpoint_mode="dnsrr" if endpoint.get("Mode") == "dnsrr" else "vip",
        mode="global" if "Global" in spec["Mode"] else "replicated",
    )


def stack_of(spec: Mapping[str, Any]) -> str:
    """Return the name of the service's stack; empty if it belongs to none."""
    return str((spec.get("Labels") or {}).get(NAMESPACE_LABEL, ""))


def mounts_of(spec: Mapping[str, Any]) -> list[Spec]:
    return list(lookup(spec, "TaskTemplate.ContainerSpec.Mounts") or ())


def image_of(spec: Mapping[str, Any]) -> str:
    """Return the image without the digest that an engine may have appended."""
    return pinned_image_of(spec).partition("@")[0]


def pinned_image_of(spec: Mapping[str, Any]) -> str:
    """Return the image exactly as specified, including any digest."""
    return str(spec["TaskTemplate"]["ContainerSpec"]["Image"])


def with_image(spec: Mapping[str, Any], image: str) -> Spec:
    return with_container(spec, Image=image)


def with_container(spec: Mapping[str, Any], **fields: object) -> Spec:
    template = spec["TaskTemplate"]
    return {**spec, "TaskTemplate": {**template, "ContainerSpec": {**template["ContainerSpec"], **fields}}}


def replaces_tasks(old: Mapping[str, Any], new: Mapping[str, Any]) -> bool:
    """Whether a swarm replaces every task for this change."""
    return differ(old["TaskTemplate"], new["TaskTemplate"]) or ports_of(old) != ports_of(new)


def differ(template: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    """Compare two task templates, apart from their placement: a task that satisfies a new one stays."""
    # For these two, false and 0 are not the default.
    for path in ("ContainerSpec.Init", "ContainerSpec.StopGracePeriod"):
        if lookup(template, path) != lookup(other, path):
            return True
    return bool(without_empty({**template, "Placement": None}) != without_empty({**other, "Placement": None}))


def version_of_tasks(template: Mapping[str, Any]) -> str:
    """Return the fingerprint of a task template, which a service and its up-to-date tasks have in common."""
    return fingerprint(without_empty({**template, "Placement": None, "Runtime": None}))


def fingerprint(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


def constraints_of(spec: Mapping[str, Any]) -> list[str]:
    return list(lookup(spec, "TaskTemplate.Placement.Constraints") or ())


def ports_of(spec: Mapping[str, Any]) -> set[tuple[object, ...]]:
    return {
        (port["TargetPort"], port.get("PublishedPort") or 0, port.get("Protocol"), port.get("PublishMode"))
        for port in lookup(spec, "EndpointSpec.Ports") or ()
    }


def without_empty(value: Any) -> Any:
    """Drop the empty values, which a manager may omit."""
    if not isinstance(value, Mapping):
        return value
    return {key: kept for key, item in value.items() if (kept := without_empty(item))}


def with_forced_update(spec: Mapping[str, Any]) -> Spec:
    """Increment `ForceUpdate`, which replaces every task and changes nothing else."""
    template = spec["TaskTemplate"]
    return {**spec, "TaskTemplate": {**template, "ForceUpdate": int(template.get("ForceUpdate") or 0) + 1}}


def with_policy(spec: Mapping[str, Any], order: str | None, parallelism: int, pause: float = 0.0) -> Spec:
    """Set the update policy, which replaces no task. None keeps the order; `pause` is the delay between batches."""
    config = {**(spec.get("UpdateConfig") or {}), "Parallelism": parallelism, "Delay": nanoseconds(pause)}
    return {**spec, "UpdateConfig": {**config, "Order": order} if order else config}


def with_replicas(spec: Mapping[str, Any], replicas: int) -> Spec:
    return {**spec, "Mode": {"Replicated": {"Replicas": replicas}}}
