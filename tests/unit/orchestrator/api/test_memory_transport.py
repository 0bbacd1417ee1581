"""Our own API behind the proxy, connected in-process without a socket."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

import pytest
from aiohttp import web

from tests.unit.orchestrator.api.front import GET_SWARM, TIMEOUT_S, ProxyHarness, Run, front, respond_once, run

pytestmark = pytest.mark.integration

__all__ = ["run"]

POST_SWARM = b"POST /swarm HTTP/1.1\r\nHost: docker\r\nContent-Length: 4\r\n\r\n"
CHUNK = b"x" * 2**18
CHUNKS = 64


class Served:
    """An application with one path, which records the progress of its responses."""

    def __init__(self) -> None:
        self.written = 0
        self.ended = asyncio.Event()
        self.begun: Callable[[], Coroutine[Any, Any, None]] | None = None
        """A callback that runs when the streaming response has begun."""

    async def echo(self, request: web.Request) -> web.Response:
        """Echo the request body."""
        return web.Response(body=await request.read())

    async def follow(self, request: web.Request) -> web.StreamResponse:
        """Stream a long response for as long as the client reads it."""
        response = web.StreamResponse(headers={"Connection": "close"})
        response.force_close()
        try:
            await response.prepare(request)
            if self.begun is not None:
                event = asyncio.create_task(self.begun())
                await asyncio.sleep(0)
            for _ in range(CHUNKS):
                await response.write(CHUNK)
                self.written += len(CHUNK)
        finally:
            self.ended.set()
            if self.begun is not None:
                await event
        return response


@asynccontextmanager
async def served() -> AsyncIterator[tuple[Served, ProxyHarness]]:
    """Run the proxy with the application as its own API."""
    it = Served()
    application = web.Application()
    application.router.add_post("/swarm", it.echo)
    application.router.add_get("/swarm", it.follow)
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    async with front(respond_once, swarm_api_factory=runner.server) as made:
        yield it, made
    await runner.cleanup()


def test_keep_alive_requests(run: Run) -> None:
    async def scenario() -> None:
        async with served() as (_, it):
            reader, writer = await it.connect()
            for _ in range(3):
                writer.write(POST_SWARM)
                await asyncio.sleep(0)
                writer.write(b"body")
                assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200 OK")
                assert await reader.readexactly(4) == b"body"
            assert it.heads == [], "no scripted backend received a request"
            writer.close()

    run(scenario())


def test_slow_client_applies_backpressure_and_receives_the_whole_response(run: Run) -> None:
    async def scenario() -> None:
        async with served() as (api, it):
            reader, writer = await asyncio.open_unix_connection(str(it.directory / "api"), limit=2**16)
            writer.write(GET_SWARM)
            await reader.readexactly(1)
            await asyncio.sleep(0.1)
            assert api.written < CHUNKS * len(CHUNK) / 2
            response = await reader.read()
            assert response.count(b"x") == CHUNKS * len(CHUNK)
            writer.close()

    run(scenario())


def test_response_ends_when_the_client_disconnects(run: Run) -> None:
    async def scenario() -> None:
        async with served() as (api, it):
            _, writer = await it.connect()
            writer.write(GET_SWARM)
            await asyncio.sleep(0.05)
            writer.transport.abort()
            async with asyncio.timeout(TIMEOUT_S / 2):
                await api.ended.wait()
            assert api.written < CHUNKS * len(CHUNK)

    run(scenario())


def test_response_ends_while_the_client_connection_is_closing(run: Run) -> None:
    """The transport is closing, but `connection_lost` has not run yet, so the response has no backpressure."""

    async def scenario() -> None:
        async with served() as (api, it):
            api.begun = it.proxy.close
            _, writer = await it.connect()
            writer.write(GET_SWARM)
            await api.ended.wait()
            assert api.written <= 2 * len(CHUNK)
            writer.close()

    run(scenario())
