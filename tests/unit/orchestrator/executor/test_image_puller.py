"""When images are pulled, and which engine calls may be slow, against a fake engine on a socket."""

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

pytestmark = pytest.mark.integration

DIGEST = "shop@sha256:" + "0" * 64
UNRESPONSIVE_AFTER_S = 0.8
"""Long enough that the engine on a busy machine does not count as unresponsive."""
CREATE_S = 1.0


class Registry(Enum):
    """How the image's registry behaves."""

    RESPONDS = auto()
    HANGS = auto()
    REFUSES = auto()


class Engine:
    """A fake engine with local images and a registry. It records its pulls."""

    def __init__(self, *images: str) -> None:
        self.images = set(images)
        self.pulled: list[str] = []
        self.registry = Registry.RESPONDS
        self.is_alive = True

    @asynccontextmanager
    async def client(self, directory: Path) -> AsyncIterator[EngineClient]:
        app = web.Application()
        # The API version prefix is optional.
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
        is_local = request.match_info["name"] in self.images
        return web.json_response({"message": "No such image"}, status=200 if is_local else 404)

    async def _pull(self, request: web.Request) -> web.Response:
        self.pulled.append(request.query["fromImage"])
        if self.registry is Registry.HANGS:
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
    ("image", "is_local", "prefers_offline", "is_pulled"),
    [
        ("shop:latest", True, False, True),
        ("shop:latest", True, True, False),
        ("shop:latest", False, True, True),
        (DIGEST, True, False, False),
        (DIGEST, False, False, True),
    ],
)
def test_image_is_pulled_if_missing_or_its_tag_may_have_moved(
    tmp_path: Path, image: str, is_local: bool, prefers_offline: bool, is_pulled: bool
) -> None:
    async def scenario() -> None:
        engine = Engine(*([image] if is_local else []))
        async with engine.client(tmp_path) as client:
            await ImagePuller(client, prefers_offline=prefers_offline).pull(image)
        assert engine.pulled == [image] * is_pulled

    asyncio.run(scenario())


@pytest.mark.parametrize("registry", [Registry.HANGS, Registry.REFUSES])
def test_unreachable_registry_delays_only_one_task(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, registry: Registry
) -> None:
    monkeypatch.setattr(image_puller, "CACHED_PULL_TIMEOUT_S", 0.05)

    async def scenario() -> None:
        engine = Engine("shop:1", "shop:2", "registry.example/shop:1")
        engine.registry = registry
        async with engine.client(tmp_path) as client:
            puller = ImagePuller(client, prefers_offline=False)
            for image in ("shop:1", "shop:2", "registry.example/shop:1"):
                await puller.pull(image)
        assert engine.pulled == ["shop:1", "registry.example/shop:1"]

    asyncio.run(scenario())


def test_slow_create_succeeds_while_the_engine_is_responsive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine_client, "UNRESPONSIVE_AFTER_S", UNRESPONSIVE_AFTER_S)
    monkeypatch.setattr(engine_client, "LIVENESS_CHECK_INTERVAL_S", UNRESPONSIVE_AFTER_S / 4)

    async def scenario() -> None:
        engine = Engine()
        async with engine.client(tmp_path) as client:
            assert await client.call_while_responsive("POST", "containers/create") == {"Id": "made"}
            engine.is_alive = False
            with pytest.raises(EngineError, match=r"any request for 0\.8 s, including POST containers/create"):
                await client.call_while_responsive("POST", "containers/create")

    asyncio.run(scenario())


def test_hung_engine_returns_the_cached_description(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(docker_engine, "DESCRIBE_TIMEOUT_S", 0.05)

    async def scenario() -> None:
        engine = Engine()
        async with engine.client(tmp_path) as client:
            described = DockerEngine(client)
            before = await described.describe()
            assert before.hostname == "n1"
            engine.is_alive = False
            assert await described.describe() == before

    asyncio.run(scenario())
