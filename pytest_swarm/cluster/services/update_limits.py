"""Computes how long a deploy or an update may take, and explains a long drain. Pure."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

import durationpy

from pytest_swarm.analysis.task_lifetimes import DEFAULT_DRAIN_SECONDS
from pytest_swarm.cluster.services.service_options import NANOSECONDS
from pytest_swarm.cluster.services.service_spec import stop_grace_seconds, update_policy
from pytest_swarm.runtime.messages import counted

BASE_SECONDS = 120.0  # for everything that the specification does not state, such as loading images
_SHORT_DRAIN = "3s"  # outlasts cached DNS responses, for which `swarmd` would otherwise always wait
_HEALTHCHECK_DEFAULTS = {"StartPeriod": 0, "Interval": 30 * NANOSECONDS, "Timeout": 30 * NANOSECONDS, "Retries": 3}


def longest_start(spec: Mapping[str, Any]) -> float:
    """Return how many seconds the tasks of a new service may take to become healthy."""
    return BASE_SECONDS + _healthcheck_seconds(spec)


def longest_update(spec: Mapping[str, Any], tasks: int) -> float:
    """Return how many seconds an update of `tasks` tasks may take if clients never close their connections."""
    policy = update_policy(spec)
    batches = math.ceil(tasks / (policy.parallelism or max(1, tasks)))
    per_batch = _drain_timeout(spec) + stop_grace_seconds(spec) + policy.delay_seconds + policy.monitor_seconds
    return BASE_SECONDS + batches * (per_batch + _healthcheck_seconds(spec))


def with_short_drain(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return the specification of a service whose downtime is accepted, so that its stop need not wait for clients.

    A single stop-first replica is withdrawn at once, so the drain of `swarmd` only delays its replacement.
    """
    is_single = ((spec.get("Mode") or {}).get("Replicated") or {}).get("Replicas") == 1
    labels = spec.get("Labels") or {}
    has_own_setting = any(label.startswith("swarm.drain") for label in labels)
    if has_own_setting or not (is_single and update_policy(spec).order == "stop-first"):
        return dict(spec)
    return {**spec, "Labels": {**labels, "swarm.drain-timeout": _SHORT_DRAIN}}


def without_drain(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Let `swarmd` stop an old task at once. It then does not redirect that task's clients to another one either."""
    return {**spec, "Labels": {**(spec.get("Labels") or {}), "swarm.drain": "off", "swarm.withdraw": "off"}}


def drain_notice(spec: Mapping[str, Any], clients: Sequence[str]) -> str:
    """Explain a drain that is still going on. `clients` has each connection's service, or "" if it has none."""
    is_published = bool((spec.get("EndpointSpec") or {}).get("Ports"))
    others = "the clients of its published port" if is_published else "unidentified clients"
    names = sorted({client or others for client in clients})
    return (
        f"an old task of {spec['Name']} waits up to {_drain_timeout(spec):g} s for "
        f"{counted(len(clients), 'open connection')} from {' and '.join(names)}: "
        "the service label (deploy.labels) swarm.drain=off ends this wait, and leaves them to the server's graceful "
        "shutdown"
    )


def has_http_ingress(spec: Mapping[str, Any], port: Mapping[str, Any]) -> bool:
    """Whether `swarmd` proxies the requests of a published port. The port's label overrides the service's."""
    labels = spec.get("Labels") or {}
    return bool(labels.get(f"swarm.ingress.{port.get('PublishedPort')}", labels.get("swarm.ingress")) == "http")


def _healthcheck_seconds(spec: Mapping[str, Any]) -> float:
    """Return how long the engine waits before it gives up on a new task. Zero stands for Docker's default."""
    given = ((spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}).get("Healthcheck")
    if not given or given.get("Test") == ["NONE"]:
        return 0.0
    check = {key: given.get(key) or default for key, default in _HEALTHCHECK_DEFAULTS.items()}
    return float(check["StartPeriod"] + check["Retries"] * (check["Interval"] + check["Timeout"])) / NANOSECONDS


def _drain_timeout(spec: Mapping[str, Any]) -> float:
    try:
        return float(durationpy.from_str((spec.get("Labels") or {})["swarm.drain-timeout"]).total_seconds())
    except (KeyError, durationpy.DurationError):
        return DEFAULT_DRAIN_SECONDS
