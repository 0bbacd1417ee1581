"""The stock CLI rotates the root CA and locks managers, on real nodes in one process."""

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
from aiohttp import web

from orchestrator.api.app import create_app
from orchestrator.node.swarm_node import SwarmNode
from tests.fakes.cluster_backend import FakeEngineClient
from tests.support.until import until
from tests.unit.orchestrator.node.swarm_of_nodes import Nodes, cluster_of, nodes, ready

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(shutil.which("docker") is None, reason="there is no docker CLI"),
]

Docker = Callable[..., Awaitable[tuple[int, str]]]
"""Runs `docker` with the given arguments and stdin; returns (exit status, output)."""


@contextlib.asynccontextmanager
async def command_line(node: SwarmNode, socket: Path) -> AsyncIterator[Docker]:
    """Serve the node's API on a socket, and yield a CLI that connects to it."""
    runner = web.AppRunner(create_app(node, lambda: node.manager, FakeEngineClient()), shutdown_timeout=1)
    await runner.setup()
    await web.UnixSite(runner, str(socket)).start()

    async def docker(*arguments: str, stdin: str = "") -> tuple[int, str]:
        process = await asyncio.create_subprocess_exec(
            *("docker", "--host", f"unix://{socket}", *arguments),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await process.communicate(stdin.encode())
        assert process.returncode is not None
        return process.returncode, output.decode().strip()

    try:
        yield docker
    finally:
        await runner.cleanup()


def run(directory: Path, scenario: Callable[[Nodes], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with nodes(directory / "kept") as swarm:
            await scenario(swarm)

    asyncio.run(bounded())


def test_ca_rotate_waits_for_every_node_and_shows_the_new_root(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        second = await swarm.join(2, cluster_of(first).manager_token)
        await swarm.join(3, cluster_of(first).worker_token)
        await until(lambda: ready(first) == 3)
        before = cluster_of(first)
        # The request goes to a follower, which forwards it.
        async with command_line(second, tmp_path / "api") as docker:
            assert await docker("swarm", "ca") == (0, before.ca_certificate.strip())
            status, output = await docker("swarm", "ca", "--rotate")
            assert status == 0, output
            after = cluster_of(first)
            assert after.ca_certificate.strip() in output
            assert after.ca_certificate != before.ca_certificate
            assert (await docker("swarm", "join-token", "-q", "worker"))[1] == after.worker_token != before.worker_token

    run(tmp_path, scenario)


def test_ca_rotate_to_a_user_provided_root(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        await until(lambda: ready(first) == 1)
        assert first.manager is not None
        rotation = first.manager.new_root("", "")
        certificate, key = tmp_path / "root.pem", tmp_path / "key.pem"
        certificate.write_text(rotation.ca_certificate)
        key.write_text(rotation.ca_key)
        async with command_line(first, tmp_path / "api") as docker:
            own = ("--ca-cert", str(certificate), "--ca-key", str(key))
            status, output = await docker("swarm", "ca", "--rotate", *own)
            assert (status, rotation.ca_certificate.strip() in output) == (0, True), output
            status, output = await docker("swarm", "update", "--cert-expiry", "2h")
            assert status == 0, output
            assert cluster_of(first).ca_certificate == rotation.ca_certificate
            status, output = await docker("swarm", "ca", "--rotate")
            assert (status, rotation.ca_certificate.strip() in output) == (0, False), output
            issued_at, expires_at = first.certificate.validity
            assert expires_at - issued_at == pytest.approx(7200, abs=5)

    run(tmp_path, scenario)


def test_autolock_and_unlock(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        async with command_line(first, tmp_path / "api") as docker:
            status, output = await docker("swarm", "update", "--autolock")
            key = cluster_of(first).unlock_key
            assert (status, key in output) == (0, True), output
            assert await docker("swarm", "unlock-key", "-q") == (0, key)
            status, changed = await docker("swarm", "unlock-key", "-q", "--rotate")
            assert (status, changed) == (0, cluster_of(first).unlock_key)
            assert await docker("swarm", "unlock", stdin=f"{changed}\n") == (1, "Error: swarm is not locked")
            await until(lambda: (swarm.directory(1) / "lock").exists())
        again = await swarm.restart(1)
        async with command_line(again, tmp_path / "again") as docker:
            assert await docker("info", "--format", "{{.Swarm.LocalNodeState}}") == (0, "locked")
            status, output = await docker("node", "ls")
            assert (status, 'Please use "docker swarm unlock" to unlock it.' in output) == (1, True), output
            status, output = await docker("swarm", "unlock", stdin=f"{key}\n")
            assert (status, "swarm could not be unlocked: invalid key provided" in output) == (1, True), output
            status, output = await docker("swarm", "unlock", stdin=f"{changed}\n")
            assert status == 0, output
            await until(lambda: again.manager is not None and again.manager.is_leader)
            assert await docker("swarm", "unlock-key", "-q") == (0, changed)

    run(tmp_path, scenario)
