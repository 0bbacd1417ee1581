"""The specification of a private copy of a service. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pytest_swarm.cluster.services.service_spec import Spec, mounts_of, update_policy

COPY_LABEL = "pytest-swarm.replay-copy"
TWIN_LABEL = "pytest-swarm.twin"
"""Marks a copy with data of its own. Nothing depends on its stop, and its log says nothing about the stack."""
_MAX_NAME_LENGTH = 63
_OF_CODE = ("Image", "Command", "Args", "Env", "Dir", "Mounts", "Configs", "Secrets")
_GRACE_NANOSECONDS = 2_000_000_000


def copy_spec(spec: Spec, suffix: str, node_id: str, labels: Mapping[str, str], ports: Mapping[int, int]) -> Spec:
    """Return a service with one task of `spec` that nothing discovers: it has no aliases, and no labels for proxies.

    It runs on the node of a real task, to share that task's volumes, and is not restarted. `ports` are published there.
    """
    template = spec["TaskTemplate"]
    of_twin = {TWIN_LABEL: "true"} if is_twin(spec) else {}
    container = {
        **template["ContainerSpec"],
        "Labels": {},
        "Healthcheck": {"Test": ["NONE"]},
        "StopGracePeriod": 1 if of_twin else _GRACE_NANOSECONDS,
    }
    networks = template.get("Networks") or spec.get("Networks") or ()
    return {
        "Name": f"{spec['Name'][: _MAX_NAME_LENGTH - len(suffix) - 1]}-{suffix}",
        "Labels": {**labels, **of_twin, COPY_LABEL: spec["Name"]},
        "TaskTemplate": {
            "ContainerSpec": container,
            "Resources": {"Limits": (template.get("Resources") or {}).get("Limits") or {}},
            "RestartPolicy": {"Condition": "none"},
            "Placement": {"Constraints": [f"node.id=={node_id}"]},
            "Networks": [{"Target": network["Target"]} for network in networks],
        },
        "Mode": {"Replicated": {"Replicas": 1}},
        "EndpointSpec": {
            "Mode": "dnsrr",
            "Ports": [
                {"Protocol": "tcp", "PublishedPort": published, "TargetPort": target, "PublishMode": "host"}
                for published, target in ports.items()
            ],
        },
    }


def is_twin(spec: Spec) -> bool:
    return TWIN_LABEL in (spec.get("Labels") or {})


def has_writable_volume(spec: Mapping[str, Any]) -> bool:
    return any(mount.get("Type") != "tmpfs" and not mount.get("ReadOnly") for mount in mounts_of(spec))


def has_overlap(spec: Spec) -> bool:
    """Whether old and new tasks run at once during an update. Those of a global service do, on several nodes."""
    replicas = (spec["Mode"].get("Replicated") or {}).get("Replicas", 1)
    return "Global" in spec["Mode"] or replicas > 1 or (replicas == 1 and update_policy(spec).order == "start-first")


def code_of(spec: Spec) -> list[object]:
    """Return the parts of a service's specification that can change what its program does."""
    container = spec["TaskTemplate"]["ContainerSpec"]
    return [container.get(key) or None for key in _OF_CODE]
