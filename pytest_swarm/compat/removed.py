"""Names that the project no longer uses, kept for code that still imports them through `tables.py`."""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.scenario_names import by_itself
from pytest_swarm.cluster.faults.fault import STOPPED, Kind
from pytest_swarm.cluster.images.packages import cached_package
from pytest_swarm.cluster.images.sample_service import COMMAND
from pytest_swarm.cluster.node import Node, NodePlan, start_nodes
from pytest_swarm.measure.result import Result
from pytest_swarm.report.github import run_annotation
from pytest_swarm.report.terminal import without_repetition
from pytest_swarm.runtime.host.containers import without_reaper
from pytest_swarm.runtime.host.engine_address import engine_environment
from pytest_swarm.session.reports import write_reports
from pytest_swarm.session.session import Session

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
REMOVE_INGRESS_SCRIPT = "add table ip swarm\ndelete table ip swarm\nadd table netdev swarm\ndelete table netdev swarm\n"
_TESTCONTAINERS_LOCK = threading.Lock()
REMOVE_NAMES_SCRIPT = "add table ip swarm_names\ndelete table ip swarm_names\n"


def annotations_of(runs: Iterable[Result]) -> list[str]:
    """Return an annotation for each run that was invalid or over budget."""
    return list(filter(None, map(run_annotation, runs)))


def conclude(session: Session, reporter: Any) -> None:
    """Write the reports, and print their lines with pytest's terminal reporter."""
    for line in write_reports(session):
        reporter.write_line(line)


def new_container(image: str) -> DockerContainer:
    """Define a testcontainers container on the engine that `connect_host` uses."""
    from testcontainers.core.container import DockerContainer

    with pinned_engine() as settings:
        return DockerContainer(image, docker_client_kw=settings)


@contextlib.contextmanager
def pinned_engine() -> Iterator[dict[str, object]]:
    """Yield client options that pin testcontainers to the host's engine, and restore DOCKER_HOST afterwards.

    Otherwise it prefers `~/.testcontainers.properties`, and would use a configured cluster node or remote context.
    """
    with _TESTCONTAINERS_LOCK:
        before = os.environ.get("DOCKER_HOST")
        try:
            yield {"environment": engine_environment()}
        finally:
            os.environ.pop("DOCKER_HOST", None)
            if before is not None:
                os.environ["DOCKER_HOST"] = before


def start_container(container: DockerContainer) -> None:
    """Start a container from `new_container` without Ryuk, the testcontainers reaper."""
    with without_reaper(container.image):
        container.start()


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


def start_node(plan: NodePlan) -> Node:
    return start_nodes([plan])[0]


def ensure_locust(client: docker.DockerClient, image: str, owner: object, *, progress: Callable[[str], None]) -> Path:
    """Return a folder on this machine with Locust and its dependencies, for the node image's Python."""
    return cached_package("locust", progress, "Locust")


def import_archive(client: docker.DockerClient, name: str, archive: Path) -> None:
    repository, _, version = name.partition(":")
    client.api.import_image(str(archive), repository=repository, tag=version, changes=[f'CMD ["{COMMAND}"]'])


def rate_bound(sent: int) -> str:
    return f"3/{sent}"


def scenario_of(test: str) -> str:
    return by_itself(without_repetition(test))
