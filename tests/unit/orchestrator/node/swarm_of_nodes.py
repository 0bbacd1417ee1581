"""Whole nodes in one event loop: real managers, agents, TLS and Raft on 127.x.y.z, with engines in memory."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from pathlib import Path

from orchestrator.api.app import create_app
from orchestrator.api.backend import Addresses, InitOptions, JoinOptions
from orchestrator.interfaces import Adapters
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.node import NodeState
from orchestrator.node.swarm_node import SwarmNode
from tests.fakes.cluster_backend import FakeEngineClient
from tests.fakes.fake_data_plane import FakeConnections, FakeDataPlane, FakeMemory
from tests.fakes.fake_engine import FakeEngine
from tests.fakes.fake_task_files import FakeTaskFiles
from tests.fakes.memory_node import NullFailureDetector

DEADLINE_S = 20.0


def fake_adapters(*, hostname: str = "n1", data_plane: FakeDataPlane | None = None) -> Adapters:
    """In-memory fakes of a node's adapters."""
    return Adapters(
        engine=FakeEngine(hostname=hostname),
        data_plane=data_plane or FakeDataPlane(),
        failure_detector=NullFailureDetector(),
        connections=FakeConnections(),
        memory=FakeMemory(),
        files=FakeTaskFiles(),
    )


class Nodes:
    """Nodes that bootstrap and join one cluster; all are closed at the end."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        # The ports are swarm mode's own: two test runs on one machine must not share an address.
        pid = os.getpid()
        self._net = f"127.{100 + pid % 100}.{pid // 100 % 250}"
        self.running: dict[int, SwarmNode] = {}

    def address(self, number: int) -> str:
        return f"{self._net}.{number}"

    def directory(self, number: int) -> Path:
        """The node's state directory."""
        return self._directory / str(number)

    def make(self, number: int) -> SwarmNode:
        """Create the node as a freshly started daemon has it."""
        client = FakeEngineClient()
        node = SwarmNode(
            self.directory(number),
            fake_adapters(hostname=f"n{number}"),
            make_api=lambda node: create_app(node, lambda: node.manager, client, can_forward=False),
        )
        self.running[number] = node
        return node

    async def bootstrap(self, spec: ClusterSpec | None = None) -> SwarmNode:
        """Bootstrap the cluster on node 1."""
        node = self.make(1)
        addresses = Addresses(listen=f"{self.address(1)}:2377", advertise=self.address(1))
        await node.init(InitOptions(addresses=addresses, spec=spec or ClusterSpec()))
        return node

    async def join(self, number: int, token: str) -> SwarmNode:
        """Create and join another node. Raises as `SwarmNode.join`."""
        node = self.make(number)
        await self.join_as(node, number, token)
        return node

    async def join_as(self, node: SwarmNode, number: int, token: str) -> None:
        """Let the node join under that number's address. Raises as `SwarmNode.join`."""
        addresses = Addresses(listen=f"{self.address(number)}:2377", advertise=self.address(number))
        await node.join(JoinOptions(addresses=addresses, remote_managers=(f"{self.address(1)}:2377",), token=token))

    async def restart(self, number: int) -> SwarmNode:
        """Stop the node's daemon, and start a new one on the same state directory."""
        await self.running[number].close()
        node = self.make(number)
        await node.start()
        return node


@contextlib.asynccontextmanager
async def nodes(directory: Path) -> AsyncIterator[Nodes]:
    """A `Nodes` whose nodes are closed when the block ends."""
    swarm = Nodes(directory)
    try:
        async with asyncio.timeout(3 * DEADLINE_S):
            yield swarm
    finally:
        for node in reversed(swarm.running.values()):
            await node.close()


def cluster_of(node: SwarmNode) -> Cluster:
    """The cluster object in this manager's state."""
    assert node.manager is not None
    cluster = node.manager.state.cluster
    assert cluster is not None
    return cluster


def ready(node: SwarmNode) -> int:
    """The number of ready nodes in this manager's state."""
    assert node.manager is not None
    return sum(each.state is NodeState.READY for each in node.manager.state.nodes.values())
