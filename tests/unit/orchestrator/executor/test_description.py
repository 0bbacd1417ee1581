"""A node's description while its engine is reconfigured and restarted."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web

from orchestrator.executor import docker_engine
from orchestrator.executor.docker_engine import DockerEngine
from orchestrator.executor.engine_client import EngineClient, EngineError

pytestmark = pytest.mark.integration

DEADLINE_S = 10.0


class Engine:
    """A fake engine with configurable labels, which emits an event when it is reloaded."""

    def __init__(self) -> None:
        self.labels = ["disk=old"]
        self.reloaded = asyncio.Event()
        self.watched: list[str] = []

    async def handle(self, request: web.Request) -> web.StreamResponse:
        if request.path.endswith("/events"):
            self.watched.append(request.query["filters"])
            response = web.StreamResponse()
            await response.prepare(request)
            await self.reloaded.wait()
            self.reloaded.clear()
            await response.write(b'{"Type":"daemon","Action":"reload"}\n')
            await self.reloaded.wait()
            return response
        if request.path.endswith("/version"):
            return web.json_response({"ApiVersion": "1.45"})
        return web.json_response({"Name": "host", "NCPU": 2, "MemTotal": 1 << 30, "Labels": self.labels})


@asynccontextmanager
async def served(socket: Path) -> AsyncIterator[Engine]:
    engine = Engine()
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", engine.handle)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    await web.UnixSite(runner, str(socket)).start()
    yield engine
    await runner.cleanup()


def test_the_description_follows_the_engine(tmp_path: Path) -> None:
    async def scenario() -> None:
        socket = tmp_path / "engine.sock"
        async with served(socket) as real:
            client = EngineClient(str(socket))
            found = DockerEngine(client).descriptions()
            assert (await anext(found)).engine_labels == (("disk", "old"),)
            assert json.loads(real.watched[0]) == {"type": ["daemon", "plugin"]}

            real.labels = ["disk=new"]
            real.reloaded.set()
            assert (await anext(found)).engine_labels == (("disk", "new"),)

            real.reloaded.set()
            assert [each async for each in found] == []
        with pytest.raises(EngineError):
            await anext(DockerEngine(client).descriptions())
        await client.close()

    asyncio.run(asyncio.wait_for(scenario(), DEADLINE_S))


def test_change_without_an_event_is_detected_by_polling(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(docker_engine, "DESCRIBE_PERIOD_S", 0.01)

    async def scenario() -> None:
        socket = tmp_path / "engine.sock"
        async with served(socket) as real:
            client = EngineClient(str(socket))
            found = DockerEngine(client).descriptions()
            await anext(found)
            real.labels = ["disk=new"]
            assert (await anext(found)).engine_labels == (("disk", "new"),)
            await client.close()

    asyncio.run(asyncio.wait_for(scenario(), DEADLINE_S))
