"""Finds the capabilities that a node must drop on a given engine."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pytest_swarm.host.ownership import Owner

if TYPE_CHECKING:
    import docker

_UNNEEDED = "SYS_RESOURCE"


def dropped_capabilities(host: docker.DockerClient) -> list[str]:
    """Return the `cap_drop` that leaves a container with `cap_add=ALL` without SYS_RESOURCE.

    Some hosts lack this capability. Docker 20.10 then fails to start a container unless it is dropped, whereas later
    versions leave it out of ALL, and reject a request to drop it.
    """
    from docker.errors import APIError

    # The engine validates capabilities before it looks up the image, so no container is created.
    config = host.api.create_host_config(cap_drop=[_UNNEEDED])
    try:
        host.api.create_container("swarm-rollout-probe:none", ["-"], host_config=config, labels=Owner.current().labels)
    except APIError as error:
        if "invalid CapDrop" in str(error.explanation):
            return []
    return [_UNNEEDED]
