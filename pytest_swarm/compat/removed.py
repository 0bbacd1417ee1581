"""Names that the project no longer uses, kept for code that still imports them through `tables.py`."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.scenario_names import by_itself
from pytest_swarm.faults.fault import STOPPED, Kind
from pytest_swarm.host.engine_client import pinned_engine
from pytest_swarm.images.sample_service import COMMAND
from pytest_swarm.report.terminal import without_repetition

if TYPE_CHECKING:
    import docker
    from testcontainers.core.container import DockerContainer
    from testcontainers.core.network import Network

DOWN = STOPPED | {Kind.PROCESS}
FILES_MOUNT = "/opt/load"
NEVER = float("inf")
Run = Mapping[str, Any]
Attributes = dict[int, bytes]
"""The attributes of a netlink message, by type."""
REMOVE_INGRESS_SCRIPT = "add table ip swarm\ndelete table ip swarm\nadd table bridge swarm\ndelete table bridge swarm\n"
REMOVE_NAMES_SCRIPT = "add table ip swarm_names\ndelete table ip swarm_names\n"


def new_network(name: str, parameters: dict[str, object]) -> Network:
    """Return a network for testcontainers to create; `parameters` are those of docker-py's `networks.create`."""
    from testcontainers.core.network import Network

    with pinned_engine() as settings:
        network = Network(docker_client_kw=settings, docker_network_kw=parameters)
    network.name = name
    return network


def release_container_client(container: DockerContainer) -> None:
    """Close the connection that testcontainers opens for each container, and would close when it stops it."""
    container.get_docker_client().client.close()


def import_archive(client: docker.DockerClient, name: str, archive: Path) -> None:
    repository, _, version = name.partition(":")
    client.api.import_image(str(archive), repository=repository, tag=version, changes=[f'CMD ["{COMMAND}"]'])


def rate_bound(sent: int) -> str:
    return f"3/{sent}"


def scenario_of(test: str) -> str:
    return by_itself(without_repetition(test))
