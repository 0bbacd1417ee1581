"""The constraints with which the plugin keeps a service on one node, and what an error says about them. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.services.service_spec import constraints_of, mounts_of, stack_of

VOLUME_PIN = "the-machine-with-"
"""Begins the name of each machine that keeps services with their volumes."""
_PREFIX = "stands-in-for-"
_CONSTRAINT = re.compile(rf"node\.labels\.({_PREFIX}\S+) == true")
_ON_ONE_NODE = re.compile(r"node\.(?:hostname|id) ?== ?(\S+)")


def label_for(machine: str) -> str:
    """Return the label of the node that stands in for a machine."""
    return re.sub(r"[^\w.-]", "-", f"{_PREFIX}{machine}", flags=re.ASCII)


def constraint_on(label: str) -> str:
    return f"node.labels.{label} == true"


def explain_own_constraint(spec: Mapping[str, Any], nodes: Sequence[Mapping[str, Any]]) -> str:
    """Say why the plugin keeps the service on a drained or paused node, with the remedy; "" if it does not."""
    labels = [match[1] for match in map(_CONSTRAINT.fullmatch, constraints_of(spec)) if match]
    homes = [(label, node) for label in labels for node in nodes if label in (node["Spec"].get("Labels") or {})]
    if not homes or homes[0][1]["Spec"]["Availability"] == "active":
        return ""
    label, node = homes[0]
    name = node["Description"]["Hostname"]
    machine = label.removeprefix(_PREFIX)
    reason = f"that node stands in for the host {machine}"
    if machine.startswith(VOLUME_PIN):
        # The machine is named after the first volume of all services on it, so the service's own are preferred.
        reason = f"only that node has the volume {_volumes_of(spec) or machine.removeprefix(VOLUME_PIN)}"
    return f"the constraint is the plugin's own, and pins the service to {name} because {reason}: {_activate(name)}"


def explain_pin_to_volume(spec: Mapping[str, Any], nodes: Sequence[Mapping[str, Any]]) -> str:
    """Say that a service with a volume is pinned to a drained or paused node by name, with the remedy; else "".

    `deploy` and a restart add such a constraint, and a user's own has the same effect.
    """
    pinned = {match[1] for match in map(_ON_ONE_NODE.fullmatch, constraints_of(spec)) if match}
    if not (pinned and (volume := _volumes_of(spec))):
        return ""
    for node in nodes:
        name = node["Description"]["Hostname"]
        if pinned & {name, node["ID"]} and node["Spec"]["Availability"] != "active":
            return f"the service is pinned to {name}, and only that node has the volume {volume}: {_activate(name)}"
    return ""


def confinement_of(spec: Mapping[str, Any]) -> str:
    """Name what restricts the nodes of a service, as its user has written it; "" if nothing does."""
    constraints = constraints_of(spec)
    machines = [match[1].removeprefix(_PREFIX) for match in map(_CONSTRAINT.fullmatch, constraints) if match]
    is_pinned = bool(machines) or any(map(_ON_ONE_NODE.fullmatch, constraints))
    if is_pinned and (volume := _volumes_of(spec)):
        return f"the volume {volume}"
    if machines and machines[0].startswith(VOLUME_PIN):
        return f"the volume {machines[0].removeprefix(VOLUME_PIN)}"
    if machines:
        return f"the constraint on the host {machines[0]}"
    return f"the constraint {' and '.join(constraints)}" if constraints else ""


def _activate(node: str) -> str:
    return f"activate {node}, and drain only the other nodes"


def _volumes_of(spec: Mapping[str, Any]) -> str:
    """Name the service's volumes, or else its writable folders."""
    stack = stack_of(spec)
    mounts = [mount for mount in mounts_of(spec) if mount.get("Source")]
    volumes = [mount["Source"].removeprefix(f"{stack}_") for mount in mounts if mount.get("Type") == "volume"]
    folders = [mount["Source"] for mount in mounts if not mount.get("ReadOnly")]
    return " and ".join(volumes or folders)
