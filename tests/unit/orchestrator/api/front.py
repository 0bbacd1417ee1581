"""The node's API proxy, in front of scripted backends."""

import asyncio
import contextlib
import json
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import uvloop

from orchestrator.api.engine_proxy import EngineProxy
from orchestrator.api.held_sockets import make_socket

TIMEOUT_S = 10.0
GET_SWARM = b"GET /swarm HTTP/1.1\r\nHost: docker\r\n\r\n"
POST_SWARM = b"POST /swarm HTTP/1.1\r\nContent-Length: 4\r\n\r\n"
GET_INFO = b"GET /v1.45/info HTTP/1.1\r\nHost: docker\r\n\r\n"
UPGRADE = b"POST /exec/1/start HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
UPGRADED = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

ConnectionHandler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
Connect = Callable[[], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]


@dataclass
class ProxyHarness:
    """A proxy in front of two scripted backends."""

    directory: Path
    proxy: EngineProxy
    heads: list[tuple[str, bytes]] = field(default_factory=list)
    """(backend, head) of each request that arrived."""
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when a backend's connection has closed."""

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open a client connection."""
        return await asyncio.open_unix_connection(str(self.directory / "api"), limit=1 << 22)

    async def send(self, request: bytes) -> bytes:
        """Send one request, and read the response until EOF."""
        reader, writer = await self.connect()
        writer.write(request)
        response = await reader.read()
        writer.close()
        return response


@contextlib.asynccontextmanager
async def front(
    engine: ConnectionHandler | None, own: ConnectionHandler | None = None, **settings: Any
) -> AsyncIterator[ProxyHarness]:
    """Run a proxy. With `engine=None` the engine is unreachable; `own` or `swarm_api_factory` is our own API."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        serving: list[asyncio.Task[None]] = []

        def swarm_api_factory() -> asyncio.Protocol:
            assert own is not None
            reader = asyncio.StreamReader(limit=1 << 20)
            return asyncio.StreamReaderProtocol(reader, _backend(made, "own", own, serving))

        proxy = EngineProxy(
            lambda method, path: path.endswith("/swarm"),
            engine_socket=str(directory / "engine"),
            **{"swarm_api_factory": swarm_api_factory, **settings},
        )
        made = ProxyHarness(directory, proxy)
        async with contextlib.AsyncExitStack() as stack:
            if engine is not None:
                serve = _backend(made, "engine", engine, serving)
                server = await asyncio.start_unix_server(serve, str(directory / "engine"), limit=1 << 20)
                stack.callback(server.close)
            await proxy.listen(make_socket(str(directory / "api")))
            stack.push_async_callback(proxy.close)
            yield made
        await asyncio.gather(*serving)


def _backend(
    made: ProxyHarness, name: str, handle: ConnectionHandler, serving: list[asyncio.Task[None]]
) -> ConnectionHandler:
    """Return a connection handler that records each request head."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        serving.append(task)
        with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
            made.heads.append((name, await reader.readuntil(b"\r\n\r\n")))
            await handle(reader, writer)
        writer.close()
        with contextlib.suppress(ConnectionError):
            await writer.wait_closed()
        made.ended.set()

    return serve


@pytest.fixture(params=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Callable[[Awaitable[None]], None]:
    """Runs a scenario on each event loop implementation, with a timeout."""
    factory = uvloop.new_event_loop if request.param == "uvloop" else None

    def run_scenario(scenario: Awaitable[None]) -> None:
        async def bounded() -> None:
            async with asyncio.timeout(TIMEOUT_S):
                await scenario

        with asyncio.Runner(loop_factory=factory) as runner:
            runner.run(bounded())

    return run_scenario


Run = Callable[[Awaitable[None]], None]


async def respond_once(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Send one response and close, as for a request with `Connection: close`."""
    writer.write(OK)


async def respond_keep_alive(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Respond to each request on a keep-alive connection. POST requests must have the body `body`."""
    with contextlib.suppress(asyncio.IncompleteReadError):
        while True:
            writer.write(OK)
            if (await reader.readuntil(b"\r\n\r\n")).startswith(b"POST"):
                assert await reader.readexactly(4) == b"body"


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Upgrade the connection, echo its input, and write "goodbye" after EOF."""
    writer.write(UPGRADED)
    while data := await reader.read(1 << 16):
        writer.write(data)
        await writer.drain()
    writer.write(b"goodbye")


async def write_forever(writer: asyncio.StreamWriter) -> None:
    while True:
        writer.write(b"x")
        await writer.drain()
        await asyncio.sleep(0.001)


def error_of(response: bytes) -> tuple[int, str]:
    """The status and message of an error response in Docker's format."""
    head, _, body = response.partition(b"\r\n\r\n")
    return int(head.split()[1]), json.loads(body)["message"]
