"""An in-memory cluster with one object of each kind, served over HTTP on 127.0.0.1."""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from aiohttp import web

from orchestrator.api.app import create_app
from orchestrator.api.backend import LocalNode, LocalNodeState
from orchestrator.model.container import ContainerSpec
from orchestrator.model.files import ConfigObject, Secret
from orchestrator.model.network import Network
from orchestrator.model.service import Service, ServiceSpec, TaskSpec
from orchestrator.state import actions as act
from tests.fakes.cluster_backend import (
    FakeClusterBackend,
    FakeEngineClient,
    FakeLifecycle,
    single_node_cluster,
)

INTERNAL_ERROR = "internal error"
"""The prefix of the error message for an unhandled exception."""


class World(FakeLifecycle):
    """A node whose cluster can be reset."""

    def reset(self) -> FakeClusterBackend:
        """Restore the initial cluster."""
        backend = single_node_cluster()
        backend.apply(
            act.CreateNetwork(Network(backend.new_id(), "mesh", subnet="10.0.9.0/24", vni=4097, attachable=True)),
            act.CreateSecret(Secret(backend.new_id(), "files", b"sealed")),
            act.CreateConfig(ConfigObject(backend.new_id(), "files", b"data")),
        )
        spec = ServiceSpec("web", TaskSpec(ContainerSpec("nginx:1")))
        backend.apply(act.CreateService(Service(backend.new_id(), spec, spec_version=0)))
        self.backend = backend
        self.local = LocalNode(LocalNodeState.ACTIVE, backend.leader_node_id or "", "127.0.0.1", is_manager=True)
        return backend


@contextmanager
def served(world: World) -> Iterator[str]:
    """Serve in a thread; yields the URL."""
    loop = asyncio.new_event_loop()
    runner = web.AppRunner(create_app(world, world.cluster, FakeEngineClient()), shutdown_timeout=1)

    async def start() -> None:
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()

    loop.run_until_complete(start())
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    host, port = runner.addresses[0]
    try:
        yield f"http://{host}:{port}"
    finally:
        asyncio.run_coroutine_threadsafe(runner.cleanup(), loop).result(timeout=5)
        loop.call_soon_threadsafe(loop.stop)
        thread.join(timeout=5)
        loop.close()
