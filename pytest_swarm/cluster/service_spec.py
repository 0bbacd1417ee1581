"""A service as the Docker Engine API wants it, from the arguments of `deploy`. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from pytest_swarm.cluster.engines import PublishMode

Order = Literal["stop-first", "start-first"]
EndpointMode = Literal["vip", "dnsrr"]
Spec = dict[str, Any]

_NANOSECONDS = 1_000_000_000
_GRACE_SECONDS = 10.0
NAMESPACE_LABEL = "com.docker.stack.namespace"
"""On a service of a stack: the stack's name, with which the service's own begins."""


@dataclasses.dataclass(frozen=True)
class Healthcheck:
    """A command that tells whether a task can serve. Times are seconds."""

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
    # Not in the texts of failed assertions: a value may be a secret.
    env: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    constraints: Sequence[str] = ()
    healthcheck: Healthcheck | None = None
    networks: Sequence[str] = ()
    endpoint_mode: EndpointMode = "vip"


@dataclasses.dataclass(frozen=True)
class UpdatePolicy:
    """How a service is updated. Times are seconds; a monitor of 0 leaves its length to the orchestrator."""

    order: str
    parallelism: int
    delay_seconds: float
    monitor_seconds: float
    failure_action: str
    max_failure_ratio: float


def update_policy(spec: Mapping[str, Any]) -> UpdatePolicy:
    """Read the policy of a service's specification; what it leaves out has the API's defaults.

    A service without any policy is updated one task at a time, one whose policy names no number all at once.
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
    """How long a task gets to stop, Docker's default where nothing is said."""
    container = (spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}
    given = container.get("StopGracePeriod")
    return _GRACE_SECONDS if given is None else given / _NANOSECONDS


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
        "ContainerSpec": _said(container),
        "Placement": {"Constraints": list(deployment.constraints)},
        "Networks": [{"Target": network} for network in deployment.networks] or None,
    }
    return {
        "Name": deployment.name,
        "Labels": dict(deployment.labels),
        "TaskTemplate": _said(template),
        "Mode": {"Replicated": {"Replicas": deployment.replicas}},
        "UpdateConfig": _said(update),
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


def _said(spec: Spec) -> Spec:
    """Without what is left to the orchestrator."""
    return {key: value for key, value in spec.items() if value is not None}


def _nanoseconds(seconds: float | None) -> int | None:
    return None if seconds is None else round(seconds * _NANOSECONDS)


def deployment_of(spec: Mapping[str, Any]) -> Deployment:
    """What a service was deployed with that somebody else has made, as far as loads and reports ask for it."""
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
    """The image of the spec's tasks, without the digest that an engine may have added."""
    return pinned_image_of(spec).partition("@")[0]


def pinned_image_of(spec: Mapping[str, Any]) -> str:
    """The image of the spec's tasks exactly as it is written there, with its digest if it has one."""
    return str(spec["TaskTemplate"]["ContainerSpec"]["Image"])


def with_image(spec: Mapping[str, Any], image: str) -> Spec:
    """Return the specification with another image."""
    template = spec["TaskTemplate"]
    return {**spec, "TaskTemplate": {**template, "ContainerSpec": {**template["ContainerSpec"], "Image": image}}}


class ChangedSince(Exception):
    """Somebody else has changed what was to be taken back; the message is one line."""


def taken_back(spec: Mapping[str, Any], before: Mapping[str, Any], changed: Mapping[str, Any]) -> Spec:
    """Return the specification without what was changed from `before` to `changed`; what others changed since stays.

    Raises ChangedSince where it has neither the value from before nor the changed one.
    """
    result: Spec = _taken_back(spec, before, changed, "specification")
    return result


def _taken_back(now: Any, before: Any, changed: Any, name: str) -> Any:
    if before == changed or now == before:
        return now
    if all(isinstance(each, Mapping) for each in (now, before, changed)):
        result = dict(now)
        for key in {**before, **changed}:
            value = _taken_back(now.get(key), before.get(key), changed.get(key), key)
            if value is None and key not in before:
                result.pop(key, None)
            elif value is not None or key in now:
                result[key] = value
        return result
    if now != changed:
        raise ChangedSince(f"its {name} is {now} by now, not the {changed} that was put there")
    return before


def with_forced_update(spec: Mapping[str, Any]) -> Spec:
    """Return the specification changed just so much that every task is replaced."""
    template = spec["TaskTemplate"]
    return {**spec, "TaskTemplate": {**template, "ForceUpdate": int(template.get("ForceUpdate") or 0) + 1}}


def with_policy(spec: Mapping[str, Any], order: str | None, parallelism: int, pause: float = 0.0) -> Spec:
    """Return the specification with another way to update, which changes no task.

    Without an `order` that stays. After so many tasks the update pauses for so many seconds.
    """
    config = {**(spec.get("UpdateConfig") or {}), "Parallelism": parallelism, "Delay": _nanoseconds(pause)}
    return {**spec, "UpdateConfig": {**config, "Order": order} if order else config}


def with_replicas(spec: Mapping[str, Any], replicas: int) -> Spec:
    """Return the specification with another number of replicas."""
    return {**spec, "Mode": {"Replicated": {"Replicas": replicas}}}
