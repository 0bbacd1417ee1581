"""The constraints with which the plugin keeps a service on one node, and what an error says about them. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL, constraints_of
from pytest_swarm.runtime.nested import lookup

VOLUME_PIN = "the-machine-with-"
"""Begins the name of each machine that keeps services with their volumes."""
_PREFIX = "stands-in-for-"
_CONSTRAINT = re.compile(rf"node\.labels\.({_PREFIX}\S+) == true")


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
        reason = f"only that node has the volume {_volume_of(spec, machine)}"
    remedy = f"activate {name}, and drain only the other nodes"
    return f"the constraint is the plugin's own, and pins the service to {name} because {reason}: {remedy}"


def _volume_of(spec: Mapping[str, Any], machine: str) -> str:
    """Prefer the service's own volumes. The machine is named after the first one of all services on it."""
    stack = (spec.get("Labels") or {}).get(NAMESPACE_LABEL, "")
    mounts = [mount for mount in lookup(spec, "TaskTemplate.ContainerSpec.Mounts") or () if mount.get("Source")]
    volumes = [mount["Source"].removeprefix(f"{stack}_") for mount in mounts if mount.get("Type") == "volume"]
    folders = [mount["Source"] for mount in mounts if not mount.get("ReadOnly")]
    return " and ".join(volumes or folders) or machine.removeprefix(VOLUME_PIN)
