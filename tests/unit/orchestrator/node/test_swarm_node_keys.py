"""Root CA rotation and autolock on real nodes, across restarts."""

import asyncio
import contextlib
import ssl
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import aiohttp
import pytest

from orchestrator import durable_files
from orchestrator.api.backend import LocalNodeState
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import InvalidArgument, Unavailable, WrongKey
from orchestrator.model.node import MANAGEMENT_PORT
from orchestrator.node.membership_storage import MembershipStorage
from orchestrator.node.swarm_node import SwarmNode
from orchestrator.pki import authority
from orchestrator.pki.autolock import new_unlock_key
from orchestrator.state.actions import BeginRootRotation, SetUnlockKey
from tests.support.until import until
from tests.unit.orchestrator.node.swarm_of_nodes import Nodes, cluster_of, nodes, ready

pytestmark = pytest.mark.integration


def run(directory: Path, scenario: Callable[[Nodes], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with nodes(directory) as swarm:
            await scenario(swarm)

    asyncio.run(bounded())


async def rotate(manager: SwarmNode) -> None:
    """Replace the root, and wait until every manager's replica says that it is done."""
    assert manager.manager is not None
    before = cluster_of(manager).ca_certificate
    await manager.manager.propose((BeginRootRotation(manager.manager.new_root("", "")),))
    await until(lambda: cluster_of(manager).rotation is None)
    assert cluster_of(manager).ca_certificate != before


async def get_status(address: str, tls: ssl.SSLContext, path: str) -> int:
    """The HTTP status that the manager at that address returns."""
    async with (
        aiohttp.ClientSession() as http,
        http.get(f"https://{address}:{MANAGEMENT_PORT}{path}", ssl=tls) as response,
    ):
        return response.status


def test_root_rotation_reaches_every_node_and_none_goes_down(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        old_token = cluster_of(first).worker_token
        second = await swarm.join(2, cluster_of(first).manager_token)
        worker = await swarm.join(3, old_token)
        await until(lambda: ready(first) == 3)
        stolen, _ = MembershipStorage(swarm.directory(3)).load()
        assert await get_status(swarm.address(1), authority.client_context(stolen), "/session") == 400
        manager = first.manager
        assert manager is not None
        lost: list[int] = []

        def record_lost_nodes() -> None:
            # Use the manager directly: `node.manager` is None while the node closes.
            ready_now = sum(node.is_ready for node in manager.state.nodes.values())
            if ready_now < 3:
                lost.append(ready_now)

        manager.subscribe(record_lost_nodes)
        await rotate(first)
        await rotate(first)
        root = cluster_of(first).ca_certificate
        await until(lambda: {node.certificate.trust.root for node in (first, second, worker)} == {root})
        assert len({node.certificate.trust for node in (first, second, worker)}) == 1
        await until(lambda: {n.description.trust for n in manager.state.nodes.values()} == {first.certificate.trust})
        # A stolen copy of the old certificate and the old token are both rejected.
        with pytest.raises((aiohttp.ClientError, ssl.SSLError)):
            await get_status(swarm.address(1), authority.client_context(stolen), "/session")
        with pytest.raises((aiohttp.ClientError, ssl.SSLError)):
            await get_status(swarm.address(1), authority.client_context(stolen.with_trust_root(root)), "/session")
        with pytest.raises(InvalidArgument, match="remote CA does not match fingerprint"):
            await swarm.join(4, old_token)
        await swarm.join(4, cluster_of(first).worker_token)
        await until(lambda: ready(first) == 4)
        # Restarted nodes reconnect with their stored certificates.
        await swarm.restart(3)
        await swarm.restart(2)
        await until(lambda: ready(first) == 4)
        assert lost == []

    run(tmp_path, scenario)


def in_plaintext(directory: Path) -> list[str]:
    """Names of files that hold a key or a token in plaintext."""
    marks = (b"PRIVATE KEY", b"SWMTKN-1-", b"SWMKEY-1-")
    bootstrap = []
    for path in [path for path in directory.rglob("*") if path.is_file()]:
        # A temporary file may have been renamed since.
        with contextlib.suppress(FileNotFoundError):
            content = path.read_bytes()
            bootstrap += [path.name] if any(mark in content for mark in marks) else []
    return bootstrap


def test_locked_manager_resumes_after_unlock(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap(ClusterSpec(auto_lock_managers=True))
        cluster = cluster_of(first)
        assert cluster.unlock_key.startswith("SWMKEY-1-")
        await until(lambda: in_plaintext(swarm.directory(1)) == [])
        again = await swarm.restart(1)
        assert (again.local.state, again.manager) == (LocalNodeState.LOCKED, None)
        with pytest.raises(Unavailable, match="Swarm is encrypted"):
            await swarm.join_as(again, 1, cluster.worker_token)
        with pytest.raises(WrongKey):
            await again.unlock("SWMKEY-1-" + "A" * 43)
        with pytest.raises(InvalidArgument, match="invalid key string"):
            await again.unlock("open sesame")
        assert again.local.state.value == "locked"
        await again.unlock(cluster.unlock_key)
        assert again.local.state.value == "active"
        await until(lambda: again.manager is not None and again.manager.is_leader)
        assert cluster_of(again).worker_token == cluster.worker_token
        await until(lambda: ready(again) == 1)

    run(tmp_path, scenario)


def has_unlock_key(node: SwarmNode, unlock_key: str) -> bool:
    """Whether this manager's state has the unlock key; after a restart it must catch up first."""
    cluster = node.manager.state.cluster if node.manager is not None else None
    return cluster is not None and cluster.unlock_key == unlock_key


def test_the_lock_follows_the_cluster_s_settings_on_every_manager(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        second = await swarm.join(2, cluster_of(first).manager_token)
        await swarm.join(4, cluster_of(first).manager_token)
        await swarm.join(3, cluster_of(first).worker_token)
        assert "membership.json" in in_plaintext(swarm.directory(1))
        assert first.manager is not None
        key = first.manager.new_unlock_key()
        await first.manager.propose((SetUnlockKey(key),))
        await until(lambda: [in_plaintext(swarm.directory(number)) for number in (1, 2, 4)] == [[], [], []])
        # Workers are never locked: no operator would unlock them.
        assert in_plaintext(swarm.directory(3)) == ["membership.json"]
        second = await swarm.restart(2)
        assert second.local.state is LocalNodeState.LOCKED
        changed = first.manager.new_unlock_key()
        await first.manager.propose((SetUnlockKey(changed),))
        # This manager was locked during the rotation, so its keys are still sealed with the old unlock key.
        await second.unlock(key)
        await until(lambda: has_unlock_key(second, changed))
        second = await swarm.restart(2)
        await second.unlock(changed)
        await first.manager.propose((SetUnlockKey(""),))
        await until(lambda: not (swarm.directory(2) / "lock").exists())
        second = await swarm.restart(2)
        assert second.local.state is LocalNodeState.ACTIVE

    run(tmp_path, scenario)


def test_locked_node_can_leave_by_force(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        await swarm.bootstrap(ClusterSpec(auto_lock_managers=True))
        await until(lambda: in_plaintext(swarm.directory(1)) == [])
        again = await swarm.restart(1)
        await again.leave()
        assert again.local.state is LocalNodeState.INACTIVE
        assert list(swarm.directory(1).iterdir()) == []

    run(tmp_path, scenario)


def test_last_unlock_key_wins_on_a_slow_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write, keys = durable_files.write_atomically, [new_unlock_key() for _ in range(3)]

    def write_slowly(path: Path, data: bytes) -> None:
        time.sleep(0.2)
        write(path, data)

    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        assert first.manager is not None
        monkeypatch.setattr(durable_files, "write_atomically", write_slowly)
        for key in keys:
            await first.manager.propose((SetUnlockKey(key),))
        again = await swarm.restart(1)
        await again.unlock(keys[-1])

    run(tmp_path, scenario)
