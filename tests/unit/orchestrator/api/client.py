"""The API over fakes, called in-process."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import aiohttp
from aiohttp.test_utils import TestClient, TestServer

from orchestrator.api.app import create_app
from orchestrator.api.backend import LocalNode, LocalNodeState
from tests.fakes.cluster_backend import FakeClusterBackend, FakeEngineClient, FakeLifecycle, single_node_cluster

IMAGE_SPEC: dict[str, Any] = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}}}
"""The smallest service."""


class Api:
    """A test client for one application."""

    def __init__(self, client: Any, backend: FakeClusterBackend) -> None:
        self._client = client
        self.backend = backend

    async def response(self, method: str, path: str, **options: Any) -> aiohttp.ClientResponse:
        """Send a request, and return the raw response with its body read."""
        response: aiohttp.ClientResponse = await self._client.request(method, path, **options)
        await response.read()
        return response

    async def stream(self, path: str) -> aiohttp.ClientResponse:
        """Open a streaming response, which the caller must close."""
        response: aiohttp.ClientResponse = await self._client.request("GET", path)
        return response

    async def call(self, method: str, path: str, body: Any = None, **options: Any) -> tuple[int, Any]:
        """Send a request, and return (status, JSON body or None)."""
        response = await self.response(method, path, json=body, **options)
        return response.status, await response.json() if response.content_type == "application/json" else None

    async def create(self, **changes: Any) -> str:
        """Create a service like `IMAGE_SPEC`; returns its id."""
        status, response = await self.call("POST", "/services/create", {**IMAGE_SPEC, **changes})
        assert status == 201, response
        service_id: str = response["ID"]
        return service_id


def manager(backend: FakeClusterBackend) -> FakeLifecycle:
    """A node that is the cluster's manager."""
    local = LocalNode(LocalNodeState.ACTIVE, backend.leader_node_id or "", "127.0.0.1", is_manager=True)
    return FakeLifecycle(local=local, backend=backend)


def run(
    scenario: Callable[[Api], Awaitable[None]],
    *,
    lifecycle: FakeLifecycle | None = None,
    engine: FakeEngineClient | None = None,
    can_forward: bool = True,
) -> None:
    """Run the scenario against an application; by default on the only manager of a cluster."""
    node = lifecycle or manager(single_node_cluster())

    async def serve() -> None:
        application = create_app(node, node.cluster, engine or FakeEngineClient(), can_forward=can_forward)
        async with TestClient(TestServer(application)) as client:
            await scenario(Api(client, node.backend or FakeClusterBackend()))

    asyncio.run(asyncio.wait_for(serve(), timeout=20))
