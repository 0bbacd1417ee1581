"""The whole daemon, outside of a swarm: how its API reports an unresponsive engine and failing background jobs."""

import asyncio
import json
import socket
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from aiohttp import web

from orchestrator import daemon
from orchestrator.config import Config, from_environment, host_and_port
from orchestrator.daemon import serving
from orchestrator.model.errors import InvalidArgument
from orchestrator.node.swarm_node import SwarmNode
from orchestrator.supervision import FailingJobs


def config_in(directory: Path) -> Config:
    return Config(
        api_sockets=(directory / "api",),
        engine_socket=directory / "engine",
        state_directory=directory / "state",
        run_directory=directory / "run",
    )


async def get(config: Config, path: str) -> tuple[int, Any]:
    async with (
        aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(config.api_sockets[0]))) as client,
        client.get(f"http://docker{path}") as response,
    ):
        return response.status, await response.json(content_type=None) if path != "/_ping" else await response.text()


@pytest.mark.integration
def test_daemon_serves_without_its_engine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(daemon, "ENGINE_TIMEOUT_S", 0.1)

    async def scenario() -> None:
        config = config_in(tmp_path)
        async with serving(config):
            assert await get(config, "/_ping") == (200, "OK")
            status, content = await get(config, "/info")
            assert (status, content["message"][:35]) == (503, "the node's engine is not responding")

    asyncio.run(scenario())


@pytest.mark.integration
def test_docker_info_reports_failing_jobs(tmp_path: Path) -> None:
    async def info(_: web.Request) -> web.Response:
        warnings = ["WARNING: No swap limit support"]
        return web.json_response({"Warnings": warnings, "ApiVersion": "1.45", "LiveRestoreEnabled": False})

    async def scenario() -> None:
        config, failing = config_in(tmp_path), FailingJobs()
        app = web.Application()
        app.router.add_get("/{path:.*}", info)
        engine = web.AppRunner(app, shutdown_timeout=0.1)
        await engine.setup()
        await web.UnixSite(engine, str(config.engine_socket)).start()
        async with serving(config, failing):
            failing.record("network", OSError("no table"))
            _, content = await get(config, "/info")
        await engine.cleanup()
        assert content["Warnings"] == [
            "WARNING: No swap limit support",
            daemon.NO_LIVE_RESTORE,
            "WARNING: swarmd: network is failing and will be retried: no table",
        ]

    asyncio.run(scenario())


def test_sockets_passed_to_another_process_are_ignored() -> None:
    assert from_environment({"LISTEN_FDS": "2", "LISTEN_PID": "1"}).inherited_sockets == 0


@pytest.mark.parametrize("wrong", ["1m", "-1", "7.5"])
def test_invalid_shutdown_timeout_is_reported(wrong: str) -> None:
    assert from_environment({"SWARM_SHUTDOWN_TIMEOUT": "120"}).shutdown_timeout == 120.0
    with pytest.raises(InvalidArgument, match=f"SWARM_SHUTDOWN_TIMEOUT={wrong}: use a number of seconds, such as 75"):
        from_environment({"SWARM_SHUTDOWN_TIMEOUT": wrong})


@pytest.mark.parametrize(
    ("address", "parts"),
    [("127.0.0.1:9324", ("127.0.0.1", 9324)), ("[::1]:9324", ("::1", 9324)), (":9324", ("", 9324))],
)
def test_the_address_of_the_metrics_may_be_of_any_family(address: str, parts: tuple[str, int]) -> None:
    assert host_and_port(from_environment({"SWARM_METRICS_ADDR": address}).metrics_address) == parts


@pytest.mark.parametrize("wrong", ["127.0.0.1", "[::1]", "127.0.0.1:93240"])
def test_invalid_metrics_address_is_reported(wrong: str) -> None:
    with pytest.raises(InvalidArgument, match="use an address and a port, such as"):
        from_environment({"SWARM_METRICS_ADDR": wrong})


@pytest.mark.integration
def test_waiting_clients_get_the_startup_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        config = config_in(tmp_path)
        client = socket.socket(socket.AF_UNIX)

        async def failing_start(_: object) -> None:
            client.connect(str(config.api_sockets[0]))
            client.sendall(b"GET /info HTTP/1.1\r\nHost: docker\r\n\r\n")
            raise ValueError("membership.json is no JSON")

        monkeypatch.setattr(SwarmNode, "start", failing_start)
        with pytest.raises(ValueError, match="no JSON"):
            async with serving(config):
                pass
        with client:
            head, _, body = client.recv(4096).partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 503 ")
        assert json.loads(body) == {"message": "swarmd failed to start: membership.json is no JSON"}

    asyncio.run(scenario())
