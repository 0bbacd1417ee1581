"""One node of a cluster: a container with an engine inside, and the client of its API."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.engines import API_SOCKET, Engine
from pytest_swarm.host.engine_client import API_MOUNT, connect_node
from pytest_swarm.host.ownership import Owner
from pytest_swarm.images.unpacked import SEEN_AT, Unpacked
from pytest_swarm.runtime.waiting import Done, NotYet

if TYPE_CHECKING:
    import docker
    from docker.models.networks import Network

SOCKET_NAME = "docker.sock"
"""In a node's folder on this machine: where its API answers."""
_LOG_LINES = 30
_READ_ATTEMPTS = 3


@dataclasses.dataclass(frozen=True)
class BootPlan:
    """What to boot, managers first. With `is_bare` the nodes are left as they come up, in no swarm yet."""

    host: docker.DockerClient
    owner: Owner
    directory: Path
    image: str
    engine: Engine
    names: Sequence[str]
    managers: int
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """More labels for its network."""
    is_bare: bool = False
    unpacked: Unpacked | None = None
    """Images that the nodes' engines shall have at their start."""


@dataclasses.dataclass(frozen=True)
class NodePlan:
    """One node of a cluster.

    Without an `address` the engine chooses one, and another one when the node's container starts again.
    """

    cluster: BootPlan
    network: Network
    name: str
    address: str | None = None


class Node:
    """A node. `address` is its address on the cluster's network; `is_down` is set while a fault keeps its API away."""

    def __init__(self, name: str, container: Any, address: str, socket: Path) -> None:
        self.name = name
        self.container = container
        self.address = address
        self.is_down = False
        self._socket = socket
        self._client: docker.DockerClient | None = None

    @property
    def container_name(self) -> str:
        return str(self.container.name)

    @property
    def client(self) -> docker.DockerClient:
        """A docker-py client of the node's own API."""
        if self._client is None:
            self._client = connect_node(self._socket)
        return self._client

    def answers(self) -> Done[None] | NotYet:
        """Whether the node's API answers yet, and the engine behind it."""
        return self._try(lambda: self.client.info())

    def knows_leader(self) -> Done[None] | NotYet:
        """Whether the node, if it is a manager, can be asked about the swarm."""

        def ask() -> None:
            if self.client.info()["Swarm"]["ControlAvailable"]:
                self.client.api.nodes()

        return self._try(ask)

    def _try(self, ask: Callable[[], object]) -> Done[None] | NotYet:
        from docker.errors import DockerException

        try:
            if self._socket.exists() and not os.access(self._socket, os.W_OK):
                self.open_socket_to_owner()
            ask()
        except (DockerException, OSError, RuntimeError) as error:
            return NotYet(f"{self.name}: {str(error).splitlines()[0]}")
        return Done(None)

    def has_ended(self) -> bool:
        """Whether the node's container does not run any more."""
        self.container.reload()
        return str(self.container.status) in ("exited", "dead")

    def log_tail(self) -> str:
        """Return the last line of the node's log."""
        lines = self.container.logs(tail=_LOG_LINES).decode(errors="replace").splitlines()
        return lines[-1] if lines else "(empty)"

    def run_command(self, command: list[str]) -> str:
        """Run a command in the node and return what it printed. Raises RuntimeError when it fails."""
        status, output = self.container.exec_run(command)
        text = str(output.decode(errors="replace"))
        if status != 0:
            raise RuntimeError(f"{self.name}: {command} ended with {status}: {text}")
        return text

    def read_command(self, command: list[str]) -> str:
        """As `run_command`, for a command that always prints something and changes nothing.

        Now and then an engine ends a command before its output has arrived. Taken for an answer, that would say that
        there is nothing: no connection, no request. So the command runs again. Raises RuntimeError if it never prints.
        """
        for _ in range(_READ_ATTEMPTS):
            if text := self.run_command(command):
                return text
        raise RuntimeError(f"{self.name}: {command} printed nothing")

    def open_socket_to_owner(self) -> None:
        """Let a pytest that is not root use the API; the socket's folder is private to its user.

        Each daemon that starts may make the socket anew.
        """
        if os.getuid() != 0:
            self.run_command(["chmod", "0666", f"{API_MOUNT}/{self._socket.name}"])

    def close(self) -> None:
        if self._client is not None:
            self._client.close()


def start_node(plan: NodePlan) -> Node:
    """Start a node's container; its engine comes up on its own."""
    from pytest_swarm.images.node import node_run_options

    cluster, network = plan.cluster, plan.network.name
    socket_directory = cluster.directory / plan.name
    socket_directory.mkdir()
    options: dict[str, Any] = node_run_options()
    for mount in options["mounts"]:
        mount["VolumeOptions"]["Labels"] = cluster.owner.labels
    environment = {"SWARM_ENGINE": cluster.engine.name, cluster.engine.socket_variable: API_SOCKET}
    volumes = {str(socket_directory): {"bind": API_MOUNT, "mode": "rw"}}
    if cluster.unpacked is not None:
        environment["SWARM_IMAGES"] = cluster.unpacked.archive
        volumes[cluster.unpacked.volume] = {"bind": SEEN_AT, "mode": "ro"}
    container = cluster.host.containers.run(
        cluster.image,
        name=cluster.owner.name_of(plan.name),
        hostname=plan.name,
        network=network,
        networking_config={network: cluster.host.api.create_endpoint_config(ipv4_address=plan.address)},
        environment=environment,
        volumes=volumes,
        **{**options, "labels": cluster.owner.labels},
    )
    container.reload()
    address = container.attrs["NetworkSettings"]["Networks"][network]["IPAddress"]
    return Node(plan.name, container, address, socket_directory / SOCKET_NAME)
