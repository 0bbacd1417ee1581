"""Three nodes, a client and tasks as local network namespaces: the data plane on a real kernel, without Docker.

A socket stays in the namespace of the thread that opened it, so the whole rig runs in the test process: nodes are
threads with an event loop, tasks are servers, and clients are sockets.
"""

import asyncio
import contextlib
import os
import re
import socket
import threading
import time
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from pyroute2.netns import setns

from orchestrator.model.network import AttachedNetwork, LoadBalancedService, NetworkConfiguration, Peer
from orchestrator.model.service import PortConfig
from orchestrator.network.data_plane import KernelDataPlane
from orchestrator.network.overlay.overlay_rules import bridge_name
from tests.cluster.orchestrator.network.namespaces import CALL_DEADLINE_S, Result, in_namespace, ip, run
from tests.cluster.orchestrator.network.task_server import TARGET_PORT, TaskServer

PREFIX = "swarm-rig-"
PUBLISHED_PORT = 8080
NETWORK_ID = "rig0network0of0the0test0s"
CONNECT_DEADLINE_S = 5.0


def eventually(condition: Callable[[], bool]) -> bool:
    """Whether the condition becomes true before the deadline."""
    deadline = time.monotonic() + CALL_DEADLINE_S
    while not (holds := condition()) and time.monotonic() < deadline:
        time.sleep(0.01)
    return holds


class LinkBridgeNetworks:
    """Implements `interfaces.BridgeNetworks` with plain bridge devices, as the engine's networks do."""

    def __init__(self) -> None:
        self.created: list[str] = []
        self._names: dict[str, str] = {}

    async def ensure(self, network: AttachedNetwork, bridge_name: str) -> bool:
        """Create the bridge and assign it the gateway address."""
        if network.network_id in self._names:
            return True
        # Without a MAC address of its own, a bridge takes the lowest of its ports'.
        mac = f"02:53:{socket.inet_aton(network.gateway).hex(':')}"
        ip("link", "add", bridge_name, "address", mac, "type", "bridge")
        ip("address", "add", f"{network.gateway}/{network.subnet.partition('/')[2]}", "dev", bridge_name)
        ip("link", "set", bridge_name, "up")
        self.created.append(bridge_name)
        self._names[network.network_id] = bridge_name
        return True

    async def remove(self, network_id: str) -> None:
        """Delete the bridge."""
        if network_id in self._names:
            ip("link", "delete", self._names.pop(network_id))

    async def names(self) -> Mapping[str, str]:
        """Network ID -> bridge name."""
        return dict(self._names)


class Node:
    """A node: a namespace, and a thread inside it that runs the data plane."""

    def __init__(self, name: str, address: str, gateway: str) -> None:
        self.name = name
        self.address = address
        self.gateway = gateway
        self.bridge_networks = LinkBridgeNetworks()
        self.data_plane = KernelDataPlane(self.bridge_networks)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name=name)
        self._thread.start()

    def _run(self) -> None:
        setns(self.name)
        self._loop.run_forever()

    def apply(self, configuration: NetworkConfiguration) -> None:
        asyncio.run_coroutine_threadsafe(self.data_plane.apply(configuration), self._loop).result(CALL_DEADLINE_S)

    def exclude_nodes(self, *names: str) -> None:
        """Treat exactly these nodes as dead."""
        future = asyncio.run_coroutine_threadsafe(self.data_plane.exclude_nodes(frozenset(names)), self._loop)
        future.result(CALL_DEADLINE_S)

    def flows(self, configuration: NetworkConfiguration) -> dict[str, int]:
        """Open flows by task ID."""
        future = asyncio.run_coroutine_threadsafe(self.data_plane.flows(configuration), self._loop)
        return dict(future.result(CALL_DEADLINE_S))

    def submit(self, work: Coroutine[Any, Any, Result]) -> "Future[Result]":
        """Run the coroutine on the node's event loop, inside its namespace."""
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def restart(self) -> None:
        """Replace the data plane with a new instance, as a restart of `swarmd` does."""
        self.submit(self.data_plane.close()).result(CALL_DEADLINE_S)
        self.data_plane = KernelDataPlane(self.bridge_networks)

    def remove(self) -> None:
        """Remove all of the data plane's kernel state."""
        asyncio.run_coroutine_threadsafe(self.data_plane.remove(), self._loop).result(CALL_DEADLINE_S)

    def close(self) -> None:
        """Stop the thread."""

        async def end() -> None:
            await self.data_plane.close()
            await self._loop.shutdown_default_executor()
            self._loop.stop()

        asyncio.run_coroutine_threadsafe(end(), self._loop)
        self._thread.join(CALL_DEADLINE_S)
        self._loop.close()


class Rig:
    """The nodes, the client's namespace and the tasks of one test module."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        self.nodes: list[Node] = []
        self.tasks: list[TaskServer] = []
        self.client = f"{prefix}client"
        self._ports: dict[str, tuple[str, str]] = {}
        self._stack = contextlib.ExitStack()
        self._revision = 0

    def __enter__(self) -> "Rig":
        with contextlib.ExitStack() as stack:
            stack.enter_context(contextlib.closing(self._stack))
            self._build()
            stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    @contextlib.contextmanager
    def standalone_node(self) -> Iterator[Node]:
        """A node that is not connected to the LAN."""
        name = f"{self.prefix}lone"
        ip("netns", "add", name)
        try:
            with contextlib.closing(Node(name, "10.99.0.9", "10.0.1.9")) as node:
                yield node
        finally:
            ip("netns", "delete", name)

    @contextlib.contextmanager
    def unplugged(self, namespace: str) -> Iterator[None]:
        """Take the namespace's link down inside the block."""
        switch, port = self._ports[namespace]
        ip("-n", switch, "link", "set", port, "down")
        try:
            yield
        finally:
            ip("-n", switch, "link", "set", port, "up")

    def _namespace(self, name: str) -> str:
        ip("netns", "add", name)
        self._stack.callback(ip, "netns", "delete", name)
        ip("-n", name, "link", "set", "lo", "up")
        return name

    def _build(self) -> None:
        lan = self._namespace(f"{self.prefix}lan")
        ip("-n", lan, "link", "add", "lan", "type", "bridge")
        ip("-n", lan, "link", "set", "lan", "up")
        self._plug(self._namespace(self.client), "10.99.0.100/24", lan, "lan")
        for number in (1, 2, 3):
            name = self._namespace(f"{self.prefix}n{number}")
            self._plug(name, f"10.99.0.{number}/24", lan, "lan")
            node = Node(name, f"10.99.0.{number}", f"10.0.1.{number + 1}")
            self._stack.callback(node.close)
            self.nodes.append(node)
            node.apply(self.configuration(node, ()))
            # As the engine does, drop forwarded packets after consulting DOCKER-USER.
            in_namespace(name, drop_forwarding)
        for number, node in enumerate((self.nodes[0], self.nodes[1], self.nodes[2], self.nodes[1])):
            self._add_task(f"t{number}", node, f"10.0.1.{11 + number}")

    def _plug(self, namespace: str, address: str, switch: str, bridge: str) -> None:
        """Attach the namespace's `eth0` to a bridge in another namespace."""
        port = f"p{address.partition('/')[0].replace('.', '')}"
        ip("-n", switch, "link", "add", port, "type", "veth", "peer", "eth0", "netns", namespace)
        self._ports[namespace] = (switch, port)
        ip("-n", switch, "link", "set", port, "master", bridge, "up")
        ip("-n", namespace, "address", "add", address, "dev", "eth0")
        ip("-n", namespace, "link", "set", "eth0", "up")

    def _add_task(self, task_id: str, node: Node, address: str) -> None:
        self.tasks.append(self.add_member(task_id, node, address, NETWORK_ID, node.gateway))

    def add_member(self, task_id: str, node: Node, address: str, network_id: str, gateway: str) -> TaskServer:
        """Add a task to a network that the node already has, with a default route through the gateway."""
        task = self.add_server(task_id, node, address, bridge_name(network_id))
        ip("-n", task.namespace, "route", "add", "default", "via", gateway)
        return task

    def add_server(self, task_id: str, node: Node, address: str, bridge: str) -> TaskServer:
        """A server on any bridge of the node, without a default route."""
        namespace = self._namespace(f"{self.prefix}{task_id}")
        self._plug(namespace, f"{address}/24", node.name, bridge)
        task = TaskServer(namespace, task_id, node.name, address)
        self._stack.callback(task.close)
        return task

    def configuration(
        self,
        node: Node,
        serving: Sequence[TaskServer],
        draining: Sequence[TaskServer] = (),
        terminating: Sequence[TaskServer] = (),
    ) -> NetworkConfiguration:
        """The node's next revision, with one service that has these tasks as endpoints."""
        self._revision += 1
        service = LoadBalancedService(
            service_id="service",
            service_name="web",
            ports=(PortConfig(TARGET_PORT, PUBLISHED_PORT), PortConfig(TARGET_PORT, PUBLISHED_PORT, "udp")),
            endpoints=tuple(task.endpoint for task in serving),
            draining=tuple(task.endpoint for task in draining),
            terminating=tuple(task.endpoint for task in terminating),
        )
        network = AttachedNetwork(NETWORK_ID, "ingress", "10.0.1.0/24", 4096, node.gateway)
        numbers = (1, 2, 3)
        peers = tuple(Peer(f"n{number}", f"10.99.0.{number}") for number in numbers)
        return NetworkConfiguration(
            revision=self._revision,
            networks=(network,),
            peers=tuple(peer for peer in peers if peer.address != node.address),
            services=(service,),
        )

    def apply(self, serving: Sequence[TaskServer], draining: Sequence[TaskServer] = ()) -> None:
        """Make all nodes load-balance to these tasks."""
        for node in self.nodes:
            node.apply(self.configuration(node, serving, draining))

    def serve_all(self) -> None:
        """Reset the rig: all tasks serve, and "hold" requests block again."""
        self.apply(self.tasks)
        for task in self.tasks:
            task.release.clear()


def drop_forwarding() -> None:
    for command in ("-P FORWARD DROP", "-A FORWARD -j DOCKER-USER"):
        run("iptables", *command.split())


def connect(namespace: str, address: str, source_port: int = 0) -> socket.socket:
    """A connection from the namespace to the published port of the address."""

    def open_there() -> socket.socket:
        return socket.socket(socket.AF_INET, socket.SOCK_STREAM)

    client = in_namespace(namespace, open_there)
    client.settimeout(CONNECT_DEADLINE_S)
    if source_port:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        client.bind(("", source_port))
    try:
        client.connect((address, PUBLISHED_PORT))
    except OSError:
        client.close()
        raise
    return client


def read_all(client: socket.socket) -> str:
    """Read until the server closes the connection."""
    parts = []
    while part := client.recv(64):
        parts.append(part)
    return b"".join(parts).decode()


def query_task(namespace: str, address: str, source_port: int = 0) -> str:
    """Connect from the namespace and return the ID of the task that responds."""
    with connect(namespace, address, source_port) as client:
        client.sendall(b"who")
        return read_all(client)


@contextlib.contextmanager
def rig() -> Iterator[Rig]:
    """A rig whose namespace names include this process's PID; removed on exit."""
    _remove_leftovers()
    with Rig(f"{PREFIX}{os.getpid()}-") as built:
        yield built


def _remove_leftovers() -> None:
    """Delete the namespaces left behind by killed processes."""
    for name in [line.split()[0] for line in ip("netns", "list").splitlines()]:
        owner = re.match(rf"{PREFIX}(\d+)-", name)
        if owner is not None and not Path("/proc", owner[1]).exists():
            ip("netns", "delete", name)


def missing_for_rig() -> str:
    """The missing prerequisite of the rig; empty if there is none."""
    if os.geteuid() != 0:
        return "needs root, to make network namespaces"
    for tool in ("ip", "nft", "iptables"):
        if not any((Path(folder) / tool).exists() for folder in ("/usr/sbin", "/sbin", "/usr/bin", "/bin")):
            return f"needs {tool}: apt-get install iproute2 nftables iptables"
    return ""
