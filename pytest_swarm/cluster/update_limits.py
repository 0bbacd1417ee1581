"""How long an update may take, and what makes one wait. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Any

import durationpy

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.service_spec import stop_grace_seconds, update_policy

STEADY_SECONDS = 120.0
"""For everything but the wait for old tasks: images, starts, healthchecks."""
_DRAIN_SECONDS = 60.0
"""How long our orchestrator lets open connections keep a task, unless the service's label says otherwise."""


def longest_update(spec: Mapping[str, Any], tasks: int) -> float:
    """How many seconds an update of so many tasks may take whose clients do not close their connections."""
    policy = update_policy(spec)
    steps = math.ceil(tasks / (policy.parallelism or max(1, tasks)))
    each = _drain_seconds(spec) + stop_grace_seconds(spec) + policy.delay_seconds + policy.monitor_seconds
    return STEADY_SECONDS + steps * each


def held_seconds(transitions: Iterable[Transition], since: float, now: float) -> float:
    """The longest time for which a task went on running after it was told to stop, from a moment on."""
    told: dict[str, float] = {}
    longest = 0.0
    for each in transitions:
        if each.time < since:
            continue
        if each.state == "running" and each.desired != "running":
            told.setdefault(each.task, each.time)
        elif each.task in told:
            longest = max(longest, each.time - told.pop(each.task))
    return max([longest, *(now - time for time in told.values())])


def kept_connections(spec: Mapping[str, Any], held: float) -> str:
    """Say that clients which keep their connections made an update wait, and what ends that; empty if they did not.

    `held` is how long a task was kept from stopping. Only ports on every node have another way.
    """
    ports = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    labels = spec.get("Labels") or {}
    is_in_mesh = any(
        # One port may have a label of its own.
        labels.get(f"swarm.ingress.{port.get('PublishedPort')}", labels.get("swarm.ingress")) != "http"
        for port in ports
        if port.get("PublishMode", "ingress") == "ingress"
    )
    if held < _drain_seconds(spec) / 2 or not is_in_mesh:
        return ""
    return (
        f"old tasks ran on for up to {held:.0f} s because clients keep their connections: if they speak HTTP, "
        f"the label swarm.ingress=http on {spec['Name']} ends this wait (docs/orchestrator.md)"
    )


def _drain_seconds(spec: Mapping[str, Any]) -> float:
    try:
        return float(durationpy.from_str((spec.get("Labels") or {})["swarm.drain-timeout"]).total_seconds())
    except (KeyError, durationpy.DurationError):
        return _DRAIN_SECONDS
