"""A node of a local cluster: a container that runs an engine, and a client for its API."""

from __future__ import annotations

import dataclasses
import functools
import json
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.engines import API_SOCKET, Engine
from pytest_swarm.cluster.host_firewall import host_firewall
from pytest_swarm.cluster.images.shared_programs import program_mounts
from pytest_swarm.cluster.images.unpacked import VOLUME_MOUNT, Unpacked
from pytest_swarm.cluster.lifecycle.link import SOCKET_NAME as SOCKET_NAME
from pytest_swarm.cluster.lifecycle.link import Link, socket_mount, volume_mount
from pytest_swarm.cluster.node_program import KeptPrograms, NodeProgram
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.host.containers import define_container, without_reaper
from pytest_swarm.runtime.host.engine_client import API_MOUNT, TRANSFER_TIMEOUT_SECONDS, connect_node
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.host.subnets import ipv4_pool
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.waiting import Done, NotYet

if TYPE_CHECKING:
    import docker
    from docker.models.networks import Network
    from testcontainers.core.container import DockerContainer

STORAGE = "/var/lib/docker"
FIRST_STORAGE = "/var/lib/swarm-first-node"
_COMMAND_SERVER = ("pytest_swarm.cluster.command_server",)
_LOG_LINES = 30


@dataclasses.dataclass(frozen=True)
class BootPlan:
    """The cluster to boot; managers come first in `names`. With `is_bare` the nodes do not form a swarm."""

    host: docker.DockerClient
    owner: Owner
    directory: Path
    image: str
    engine: Engine
    names: Sequence[str]
    managers: int
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)  # extra labels for the network
    is_bare: bool = False
    unpacked: Unpacked | None = None  # images to preload into the nodes' engines
    shares_layers: bool = False
    """Whether every node sees the first one's STORAGE at FIRST_STORAGE, to use the layers that it has unpacked."""
    host_ports: Sequence[int] = ()  # the ports of the engine's machine that the cluster may connect to


@dataclasses.dataclass(frozen=True)
class NodePlan:
    """A node to start. Without an `address` the engine assigns one, and a new one on each restart."""

    cluster: BootPlan
    network: Network
    link: Link
    name: str
    address: str | None = None


class Node:
    """A node of a local cluster: a container that runs a Docker engine."""

    def __init__(self, name: str, container: Any, address: str, socket: Path, link: Link | None = None) -> None:
        self.name = name
        """The host name: `n1`, `n2` and so on."""
        self.container = container
        self.address = address
        """The IP address on the cluster's network, which only the engine's machine can reach; see `forward`."""
        self.is_down = False
        """Whether a fault makes the node's API unreachable."""
        self._socket = socket
        self._link = link
        self._client: docker.DockerClient | None = None
        self._commands = KeptPrograms[NodeProgram]()

    @property
    def container_name(self) -> str:
        return str(self.container.name)

    @property
    def client(self) -> docker.DockerClient:
        """A docker-py client connected to this node's API."""
        if self._client is None:
            self._client = self._connect()
        return self._client

    def _connect(self) -> docker.DockerClient:
        return connect_node(self._socket)

    def forward(self, port: int) -> tuple[str, int]:
        """Return the host and port at which this machine reaches a TCP port of the node, wherever the engine runs.

        Args:
            port: A port of the node, such as one that a service publishes. Right after a deploy, the node may not route
                that port yet, so retry the first request.

        Examples:
            ```python
            import urllib3


            def test_the_service_responds(swarm):
                web = swarm.deploy("app:1", replicas=1)
                host, port = swarm.node(web.nodes()[0]).forward(8080)
                retries = urllib3.Retry(5, backoff_factor=0.5)
                assert urllib3.request("GET", f"http://{host}:{port}/", retries=retries, timeout=10).status == 200
            ```
        """
        return self._link.forward(self.address, port) if self._link else (self.address, port)

    def answers(self) -> Done[None] | NotYet:
        """Check whether the node's API and the engine behind it respond."""
        return self._probe(lambda: self.client.info())

    def knows_leader(self) -> Done[None] | NotYet:
        """Check whether the node responds and, if it is a manager, can reach a leader to list the nodes."""
        return self._probe(lambda: self.client.info()["Swarm"]["ControlAvailable"] and self.client.api.nodes())

    def _probe(self, request: Callable[[], object]) -> Done[None] | NotYet:
        try:
            request()
        except api_errors(RuntimeError) as error:
            return NotYet(f"{self.name}: {str(error).splitlines()[0]}")
        return Done(None)

    def has_ended(self) -> bool:
        """Return whether the node's container has exited."""
        self.container.reload()
        return str(self.container.status) in ("exited", "dead")

    def log_tail(self) -> str:
        """Return the last line of the node's log."""
        lines = self.container.logs(tail=_LOG_LINES).decode(errors="replace").splitlines()
        return lines[-1] if lines else "(empty)"

    def try_command(self, command: list[str]) -> tuple[int, str]:
        """Run a command in the node and return its exit status and its output."""
        start = functools.partial(NodeProgram, self, None, _COMMAND_SERVER)
        with self._commands.lend(self.container.client.api, self.container.id, start) as program:
            program.send({"command": command})
            status, output = json.loads(program.receive(TRANSFER_TIMEOUT_SECONDS))
        return status, output

    def run_command(self, command: list[str]) -> str:
        """Run a command in the node and return its output. Raises RuntimeError if it fails."""
        status, output = self.try_command(command)
        if status != 0:  # the arguments may be a probe's source, and the output its traceback
            reason = failure_line(output.encode())
            raise RuntimeError(f"{self.name}: {command[0]} exited with status {status}: {reason}")
        return output

    def close(self) -> None:
        """Close the client's connections. The container keeps running."""
        self._commands.close()
        if self._client is not None:
            self._client.close()


def start_nodes(plans: Sequence[NodePlan]) -> tuple[Node, ...]:
    """Start the containers of one cluster's nodes in parallel, without waiting for their engines."""
    with ThreadPoolExecutor(len(plans)) as pool:
        definitions = list(pool.map(_define_node, plans))
    # The pool ends first, so that no start can follow the end of `without_reaper`, even after a failure.
    with without_reaper(plans[0].cluster.image), ThreadPoolExecutor(len(plans)) as pool:
        return tuple(pool.map(_start_node, plans, definitions))


def _define_node(plan: NodePlan) -> DockerContainer:
    from pytest_swarm.cluster.images.node import node_run_options

    cluster = plan.cluster
    options: dict[str, Any] = node_run_options(cluster.host)
    options["labels"] = cluster.owner.labels
    for mount in options["mounts"]:
        mount["VolumeOptions"]["Labels"] = cluster.owner.labels
    if cluster.shares_layers:
        options["mounts"] = _with_first_storage(options["mounts"], plan)
    options["mounts"] += [
        socket_mount(cluster.owner, plan.name, API_MOUNT),
        *program_mounts(cluster.host, cluster.image),
    ]

    container = define_container(cluster.host, cluster.image)
    container.with_name(cluster.owner.name_of(plan.name))
    container.with_env("SWARM_ENGINE", cluster.engine.name)
    container.with_env(cluster.engine.socket_variable, API_SOCKET)
    container.with_env("SWARM_FIREWALL", host_firewall(plan.network.attrs, cluster.host_ports))
    if cluster.host_ports:
        container.with_env("SWARM_HOST_GATEWAY", ipv4_pool(plan.network.attrs)["Gateway"])
    if cluster.engine.has_stand_in:
        container.with_env("SWARM_BALANCER", "nftables")
    # Hosts load br_netfilter only on demand, a node cannot, and Docker 28 would refuse to create docker_gwbridge.
    container.with_env("DOCKER_IGNORE_BR_NETFILTER_ERROR", "1")
    for path in options.pop("tmpfs"):
        container.with_tmpfs_mount(path)
    if cluster.unpacked is not None:
        container.with_env("SWARM_IMAGES", cluster.unpacked.archive)
        container.with_volume_mapping(cluster.unpacked.volume, VOLUME_MOUNT, "ro")
    # `with_network` cannot set an address.
    network = plan.network.name
    endpoint = cluster.host.api.create_endpoint_config(ipv4_address=plan.address)
    return container.with_kwargs(hostname=plan.name, network=network, networking_config={network: endpoint}, **options)


def _start_node(plan: NodePlan, definition: DockerContainer) -> Node:
    socket = plan.cluster.directory / plan.name / SOCKET_NAME
    plan.link.serve_node(plan.name, socket)
    container = definition.start().get_wrapped_container()
    container.reload()
    address = container.attrs["NetworkSettings"]["Networks"][plan.network.name]["IPAddress"]
    return Node(plan.name, container, address, socket, plan.link)


def _with_first_storage(mounts: list[Any], plan: NodePlan) -> list[Any]:
    def storage_at(target: str) -> Any:
        return volume_mount(plan.cluster.owner, "storage", target)

    if plan.name == plan.cluster.names[0]:
        mounts = [storage_at(STORAGE) if mount["Target"] == STORAGE else mount for mount in mounts]
    return [*mounts, {**storage_at(FIRST_STORAGE), "ReadOnly": True}]
