"""Functions that other programs may call, by the names in `old_names.py`. The plugin itself uses none of them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pytest_swarm.host.engine_client import same_engine

if TYPE_CHECKING:
    from testcontainers.core.container import DockerContainer
    from testcontainers.core.network import Network


def new_network(name: str, parameters: dict[str, object]) -> Network:
    """Describe a network for testcontainers to create; `parameters` are those of docker-py's `networks.create`."""
    from testcontainers.core.network import Network

    with same_engine() as settings:
        network = Network(docker_client_kw=settings, docker_network_kw=parameters)
    network.name = name
    return network


def release_container_client(container: DockerContainer) -> None:
    """Close the connection that testcontainers opens for each container, and would close when it stops it."""
    container.get_docker_client().client.close()
