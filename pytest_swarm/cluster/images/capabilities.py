"""Finds the capabilities that a node must drop on a given engine."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pytest_swarm.runtime.host.short_lived import rejection_of

if TYPE_CHECKING:
    import docker

_UNNEEDED = "SYS_RESOURCE"


def dropped_capabilities(host: docker.DockerClient) -> list[str]:
    """Return the `cap_drop` that leaves a container with `cap_add=ALL` without SYS_RESOURCE.

    Some hosts lack this capability. Docker 20.10 then fails to start a container unless it is dropped, whereas later
    versions leave it out of ALL, and reject a request to drop it.
    """
    return [] if "invalid CapDrop" in rejection_of(host, cap_drop=[_UNNEEDED]) else [_UNNEEDED]
