"""Builds, reads and modifies service specifications in the format of the Docker Engine API. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Literal

PublishMode = Literal["ingress", "host"]
Order = Literal["stop-first", "start-first"]
EndpointMode = Literal["vip", "dnsrr"]
Spec = dict[str, Any]

_NANOSECONDS = 1_000_000_000
_DEFAULT_GRACE_SECONDS = 10.0
NAMESPACE_LABEL = "com.docker.stack.namespace"  # the name of a service's stack, which prefixes the service's name


@dataclasses.dataclass(frozen=True)
class Healthcheck:
    """A container healthcheck. `test` has Docker's format, such as `["CMD", "curl", "-f", URL]`; times are seconds."""

    test: Sequence[str]
    interval: float = 1.0
    timeout: float = 5.0
    retries: int = 3
    start_period: float = 0.0


@dataclasses.dataclass(frozen=True)
class Deployment:
    """The arguments of `deploy`. Times are seconds; None leaves the choice to the orchestrator."""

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
        delay_seconds=config.get("Delay", 0) / _NANOSECONDS,
        monitor_seconds=config.get("Monitor", 0) / _NANOSECONDS,
        failure_action=config.get("FailureAction") or "pause",
        max_failure_ratio=config.get("MaxFailureRatio", 0.0),
    )


def stop_grace_seconds(spec: Mapping[str, Any]) -> float:
    container = (spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}
    given = container.get("StopGracePeriod")
    return _DEFAULT_GRACE_SECONDS if given is None else given / _NANOSECONDS


def service_spec(deployment: Deployment) -> Spec:
    """Build the body of `POST /services/create`."""
    container = {
        "Image": deployment.image,
        "Env": [f"{name}={value}" for name, value in deployment.env.items()],
        "Command": None if deployment.command is None else list(deployment.command),
        "Args": None if deployment.args is None else list(deployment.args),
        "StopGracePeriod": _nanoseconds(deployment.stop_grace_period),
        "Healthcheck": _healthcheck(deployment.healthcheck) if deployment.healthcheck else None,
    }
    update = {
        "Parallelism": deployment.parallelism,
        "Delay": _nanoseconds(deployment.delay),
        "Order": deployment.order,
        "FailureAction": "pause",
        "Monitor": _nanoseconds(deployment.monitor),
    }
    ports = [
        {"Protocol": "tcp", "PublishedPort": published, "TargetPort": target, "PublishMode": deployment.publish_mode}
        for published, target in deployment.publish.items()
    ]
    template = {
        "ContainerSpec": _without_none(container),
        "Placement": {"Constraints": list(deployment.constraints)},
        "Networks": [{"Target": network} for network in deployment.networks] or None,
    }
    return {
        "Name": deployment.name,
        "Labels": dict(deployment.labels),
        "TaskTemplate": _without_none(template),
        "Mode": {"Replicated": {"Replicas": deployment.replicas}},
        "UpdateConfig": _without_none(update),
        "EndpointSpec": {"Mode": deployment.endpoint_mode, "Ports": ports},
    }


def _healthcheck(check: Healthcheck) -> Spec:
    return {
        "Test": list(check.test),
        "Interval": _nanoseconds(check.interval),
        "Timeout": _nanoseconds(check.timeout),
        "Retries": check.retries,
        "StartPeriod": _nanoseconds(check.start_period),
    }


def _without_none(spec: Spec) -> Spec:
    return {key: value for key, value in spec.items() if value is not None}


def _nanoseconds(seconds: float | None) -> int | None:
    return None if seconds is None else round(seconds * _NANOSECONDS)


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
    )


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


class ChangedSince(Exception):
    """Another client has changed a field that was to be reverted."""


def reverted(spec: Mapping[str, Any], before: Mapping[str, Any], changed: Mapping[str, Any]) -> Spec:
    """Undo the change from `before` to `changed`, keeping later changes. Raises ChangedSince if they conflict."""
    return dict(_reverted(spec, before, changed, "specification"))


def _reverted(now: Any, before: Any, changed: Any, name: str) -> Any:
    if before == changed or now == before:
        return now
    if all(isinstance(each, Mapping) for each in (now, before, changed)):
        result = dict(now)
        for key in {**before, **changed}:
            value = _reverted(now.get(key), before.get(key), changed.get(key), key)
            if value is None and key not in before:
                result.pop(key, None)
            elif value is not None or key in now:
                result[key] = value
        return result
    if now != changed:
        raise ChangedSince(f"another client has changed its {name} from {changed} to {now}")
    return before


def with_forced_update(spec: Mapping[str, Any]) -> Spec:
    """Increment `ForceUpdate`, which replaces every task and changes nothing else."""
    template = spec["TaskTemplate"]
    return {**spec, "TaskTemplate": {**template, "ForceUpdate": int(template.get("ForceUpdate") or 0) + 1}}


def with_policy(spec: Mapping[str, Any], order: str | None, parallelism: int, pause: float = 0.0) -> Spec:
    """Set the update policy, which replaces no task. None keeps the order; `pause` is the delay between batches."""
    config = {**(spec.get("UpdateConfig") or {}), "Parallelism": parallelism, "Delay": _nanoseconds(pause)}
    return {**spec, "UpdateConfig": {**config, "Order": order} if order else config}


def with_replicas(spec: Mapping[str, Any], replicas: int) -> Spec:
    return {**spec, "Mode": {"Replicated": {"Replicas": replicas}}}
