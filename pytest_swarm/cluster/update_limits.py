"""Computes how long an update may take, and explains one that keep-alive connections have delayed. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Any

import durationpy

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.service_spec import stop_grace_seconds, update_policy

BASE_SECONDS = 120.0  # for everything except waiting for old tasks: images, starts, healthchecks
_DEFAULT_DRAIN_SECONDS = 60.0  # how long our orchestrator keeps an old task for its open connections


def longest_update(spec: Mapping[str, Any], tasks: int) -> float:
    """Return how many seconds an update of `tasks` tasks may take if clients never close their connections."""
    policy = update_policy(spec)
    batches = math.ceil(tasks / (policy.parallelism or max(1, tasks)))
    per_batch = _drain_timeout(spec) + stop_grace_seconds(spec) + policy.delay_seconds + policy.monitor_seconds
    return BASE_SECONDS + batches * per_batch


def longest_drain(transitions: Iterable[Transition], since: float, now: float) -> float:
    """Return the longest time, from `since` on, that a task kept running after it was scheduled to stop."""
    draining: dict[str, float] = {}
    longest = 0.0
    for each in transitions:
        if each.time < since:
            continue
        if each.state == "running" and each.desired != "running":
            draining.setdefault(each.task, each.time)
        elif each.task in draining:
            longest = max(longest, each.time - draining.pop(each.task))
    return max([longest, *(now - time for time in draining.values())])


def keep_alive_hint(spec: Mapping[str, Any], drain_seconds: float) -> str:
    """Return advice if keep-alive connections delayed an update, or "". The remedy exists only for ingress ports."""
    ports = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    labels = spec.get("Labels") or {}
    has_tcp_ingress = any(
        # A port's label overrides the service's.
        labels.get(f"swarm.ingress.{port.get('PublishedPort')}", labels.get("swarm.ingress")) != "http"
        for port in ports
        if port.get("PublishMode", "ingress") == "ingress"
    )
    if drain_seconds < _drain_timeout(spec) / 2 or not has_tcp_ingress:
        return ""
    return (
        f"old tasks kept running for up to {drain_seconds:.0f} s because of keep-alive connections: if the clients use "
        f"HTTP, the label swarm.ingress=http on {spec['Name']} ends this wait (docs/orchestrator.md)"
    )


def _drain_timeout(spec: Mapping[str, Any]) -> float:
    try:
        return float(durationpy.from_str((spec.get("Labels") or {})["swarm.drain-timeout"]).total_seconds())
    except (KeyError, durationpy.DurationError):
        return _DEFAULT_DRAIN_SECONDS
