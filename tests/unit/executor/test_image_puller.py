"""When an image is asked for, and what work the engine may take its time for; the engine is a stand-in on a socket."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from enum import Enum, auto
from pathlib import Path

import pytest
from aiohttp import web

from orchestrator.executor import docker_engine, engine_client, image_puller
from orchestrator.executor.docker_engine import DockerEngine
from orchestrator.executor.engine_client import EngineClient, EngineError
from orchestrator.executor.image_puller import ImagePuller

DIGEST = "shop@sha256:" + "0" * 64
SILENCE_S = 0.8
"""Of the engine: long enough that a busy machine does not count as silent."""
CREATE_S = 1.0


class Registry(Enum):
    """What the engine finds where the image is to come from."""

    ANSWERS = auto()
    SILENT = auto()
    REFUSES = auto()


class Engine:
    """Has images, and a registry behind it; knows which images it was asked to pull."""

    def __init__(self, *images: str) -> None:
        self.images = set(images)
        self.pulled: list[str] = []
        self.registry = Registry.ANSWERS
        self.is_alive = True

    @asynccontextmanager
    async def client(self, directory: Path) -> AsyncIterator[EngineClient]:
        app = web.Application()
        # With the API's version in front or without.
        app.router.add_get("/{version:(v[^/]+/)?}images/{name:.+}/json", self._inspect)
        app.router.add_post("/{version:(v[^/]+/)?}images/create", self._pull)
        app.router.add_post("/{version:(v[^/]+/)?}containers/create", self._create)
        app.router.add_get("/{version:(v[^/]+/)?}version", self._version)
        app.router.add_get("/{version:(v[^/]+/)?}info", self._info)
        runner = web.AppRunner(app, shutdown_timeout=0.01)
        await runner.setup()
        await web.UnixSite(runner, str(directory / "engine")).start()
        client = EngineClient(str(directory / "engine"))
        try:
            yield client
        finally:
            await client.close()
            await runner.cleanup()

    async def _inspect(self, request: web.Request) -> web.Response:
        is_here = request.match_info["name"] in self.images
        return web.json_response({"message": "No such image"}, status=200 if is_here else 404)

    async def _pull(self, request: web.Request) -> web.Response:
        self.pulled.append(request.query["fromImage"])
        if self.registry is Registry.SILENT:
            await asyncio.Event().wait()
        if self.registry is Registry.REFUSES:
            return web.json_response({"message": "dial tcp: connection refused"}, status=500)
        self.images.add(request.query["fromImage"])
        return web.Response(text=json.dumps({"status": "Pulling"}) + "\n")

    async def _create(self, _: web.Request) -> web.Response:
        if not self.is_alive:
            await asyncio.Event().wait()
        await asyncio.sleep(CREATE_S)
        return web.json_response({"Id": "made"}, status=201)

    async def _info(self, _: web.Request) -> web.Response:
        if not self.is_alive:
            await asyncio.Event().wait()
        return web.json_response({"Name": "n1", "NCPU": 2, "MemTotal": 2**30, "Architecture": "x86_64"})

    async def _version(self, _: web.Request) -> web.Response:
        if not self.is_alive:
            await asyncio.Event().wait()
        return web.json_response({"ApiVersion": "1.45", "Version": "26"})


@pytest.mark.parametrize(
    ("image", "is_here", "prefers_offline", "is_pulled"),
    [
        ("shop:latest", True, False, True),
        ("shop:latest", True, True, False),
        ("shop:latest", False, True, True),
        (DIGEST, True, False, False),
        (DIGEST, False, False, True),
    ],
)
def test_a_tag_may_have_moved(
    tmp_path: Path, image: str, is_here: bool, prefers_offline: bool, is_pulled: bool
) -> None:
    async def scenario() -> None:
        engine = Engine(*([image] if is_here else []))
        async with engine.client(tmp_path) as client:
            await ImagePuller(client, prefers_offline=prefers_offline).pull(image)
        assert engine.pulled == [image] * is_pulled

    asyncio.run(scenario())


@pytest.mark.parametrize("registry", [Registry.SILENT, Registry.REFUSES])
def test_a_registry_out_of_reach_holds_up_one_task_and_not_the_next(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, registry: Registry
) -> None:
    monkeypatch.setattr(image_puller, "REFRESH_ANSWER_S", 0.05)

    async def scenario() -> None:
        engine = Engine("shop:1", "shop:2", "registry.example/shop:1")
        engine.registry = registry
        async with engine.client(tmp_path) as client:
            puller = ImagePuller(client, prefers_offline=False)
            for image in ("shop:1", "shop:2", "registry.example/shop:1"):
                await puller.pull(image)
        assert engine.pulled == ["shop:1", "registry.example/shop:1"]

    asyncio.run(scenario())


def test_a_container_may_take_longer_than_the_engines_silence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine_client, "SILENCE_S", SILENCE_S)
    monkeypatch.setattr(engine_client, "SILENCE_CHECK_S", SILENCE_S / 4)

    async def scenario() -> None:
        engine = Engine()
        async with engine.client(tmp_path) as client:
            assert await client.call_patiently("POST", "containers/create") == {"Id": "made"}
            engine.is_alive = False
            with pytest.raises(EngineError, match=r"any request for 0\.8 s, including POST containers/create"):
                await client.call_patiently("POST", "containers/create")

    asyncio.run(scenario())


def test_an_engine_that_hangs_is_described_as_it_was(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(docker_engine, "DESCRIBE_AGAIN_S", 0.05)

    async def scenario() -> None:
        engine = Engine()
        async with engine.client(tmp_path) as client:
            described = DockerEngine(client)
            before = await described.describe()
            assert before.hostname == "n1"
            engine.is_alive = False
            assert await described.describe() == before

    asyncio.run(scenario())
