"""A copy of a node's state directory, restored completely or partly."""

import asyncio
import re
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from orchestrator.admin.backup import START_TIMEOUT_S, backup, restore
from orchestrator.api.backend import Addresses, InitOptions, LocalNodeState
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.errors import FailedPrecondition, Unavailable
from orchestrator.model.files import ConfigObject
from orchestrator.model.task import TaskState
from orchestrator.node import store_waits
from orchestrator.node.swarm_node import SwarmNode
from orchestrator.raft import recovery
from orchestrator.state.actions import CreateConfig, CreateService
from tests.support.builders import make_service, make_spec
from tests.support.until import until
from tests.unit.orchestrator.node.swarm_of_nodes import Nodes, cluster_of, nodes, ready


def run(directory: Path, scenario: Callable[[Nodes], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with nodes(directory) as swarm:
            await scenario(swarm)

    asyncio.run(bounded())


async def bootstrap_and_copy(swarm: Nodes, copy: Path, managers: int = 1) -> Cluster:
    """Create a swarm with a config, stop it, copy the first manager's directory, and delete the original."""
    first = await swarm.bootstrap()
    for number in range(2, managers + 1):
        await swarm.join(number, cluster_of(first).manager_token)
    await until(lambda: ready(first) == managers)
    cluster = cluster_of(first)
    assert first.manager is not None
    await first.manager.propose((CreateConfig(ConfigObject("c1", "settings", b"a=1")),))
    for node in swarm.running.values():
        await node.close()
    shutil.copytree(swarm.directory(1), copy)
    shutil.rmtree(swarm.directory(1))
    return cluster


def force_new_cluster(swarm: Nodes) -> InitOptions:
    """The options of `docker swarm init --force-new-cluster`."""
    return InitOptions(addresses=Addresses(listen=f"{swarm.address(1)}:2377"), force_new_cluster=True)


@pytest.mark.integration
@pytest.mark.parametrize("managers", [1, 3])
def test_a_restored_manager_has_the_swarm(tmp_path: Path, managers: int) -> None:
    async def scenario(swarm: Nodes) -> None:
        cluster = await bootstrap_and_copy(swarm, tmp_path / "copy", managers)
        shutil.copytree(tmp_path / "copy", swarm.directory(1))
        again = swarm.make(1)
        await again.start()
        if managers > 1:
            await again.init(force_new_cluster(swarm))
        await until(lambda: again.manager is not None and again.manager.is_leader)
        assert again.local.state is LocalNodeState.ACTIVE
        assert again.manager is not None
        assert list(again.manager.state.configs) == ["c1"]
        assert cluster_of(again) == cluster

    run(tmp_path / "kept", scenario)


async def served(manager: SwarmNode, service: str) -> None:
    """Wait until both nodes run a task of the service."""

    def hosts() -> list[str]:
        assert manager.manager is not None
        state = manager.manager.state
        tasks = [task for task in state.tasks.values() if task.service_id == service]
        placed = [task.node_id for task in tasks if task.status.state is TaskState.RUNNING]
        return sorted(state.node(node_id).description.hostname for node_id in placed)

    await until(lambda: hosts() == ["n1", "n2"])


async def serve(manager: SwarmNode, service: str) -> None:
    """Create a service with a task for each node."""
    assert manager.manager is not None
    await until(lambda: manager.manager.is_leader and ready(manager) == 2)
    await manager.manager.propose(
        (CreateService(make_service(make_spec(name=service, replicas=2), service_id=service)),)
    )
    await served(manager, service)


def lose_and_restore(swarm: Nodes, file: Path) -> SwarmNode:
    """Restore node 1 from its backup, without starting it."""
    shutil.rmtree(swarm.directory(1))
    restore(swarm.directory(1), file)
    return swarm.make(1)


@pytest.mark.integration
def test_workers_follow_a_restored_manager_although_they_know_later_revisions(tmp_path: Path) -> None:
    """This also holds when the same backup is restored again while the worker is down."""

    async def scenario(swarm: Nodes) -> None:
        manager = await swarm.bootstrap()
        await swarm.join(2, cluster_of(manager).worker_token)
        await until(lambda: ready(manager) == 2)
        await serve(manager, "kept")
        await manager.close()
        backup(swarm.directory(1), tmp_path / "swarm.tar.gz")
        manager = await swarm.restart(1)
        for is_worker_down in (False, True):
            await serve(manager, f"lost-{is_worker_down}")
            # Each restart increments the term, and each service adds revisions.
            manager = await swarm.restart(1)
            await serve(manager, f"lost-{is_worker_down}-too")
            if is_worker_down:
                await swarm.running[2].close()
            await manager.close()
            manager = lose_and_restore(swarm, tmp_path / "swarm.tar.gz")
            await manager.start()
            if is_worker_down:
                await swarm.restart(2)
            await serve(manager, f"new-{is_worker_down}")
            await served(manager, "kept")

    run(tmp_path / "kept", scenario)


@pytest.mark.integration
def test_the_other_managers_are_workers_after_a_restore(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        for number in (2, 3):
            await swarm.join(number, cluster_of(first).manager_token)
        await until(lambda: ready(first) == 3)
        for node in swarm.running.values():
            await node.close()
        backup(swarm.directory(1), tmp_path / "swarm.tar.gz")
        again = lose_and_restore(swarm, tmp_path / "swarm.tar.gz")
        await again.start()
        assert again.manager is not None
        assert again.manager.is_leader
        others = [await swarm.restart(number) for number in (2, 3)]
        await until(lambda: ready(again) == 3 and all(node.manager is None for node in others))

    run(tmp_path / "kept", scenario)


@pytest.mark.integration
def test_restore_is_rejected_while_another_manager_is_reachable(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        for number in (2, 3):
            await swarm.join(number, cluster_of(first).manager_token)
        await until(lambda: ready(first) == 3)
        await first.close()
        backup(swarm.directory(1), tmp_path / "swarm.tar.gz")
        await swarm.running[2].close()
        with pytest.raises(FailedPrecondition, match=f"the manager {swarm.address(3)} is still reachable"):
            lose_and_restore(swarm, tmp_path / "swarm.tar.gz")
        assert not swarm.directory(1).exists()

    run(tmp_path / "kept", scenario)


@pytest.mark.integration
def test_a_restored_manager_may_read_its_log_for_longer_than_a_new_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        await first.close()
        backup(swarm.directory(1), tmp_path / "swarm.tar.gz")
        again = lose_and_restore(swarm, tmp_path / "swarm.tar.gz")
        monkeypatch.setattr(store_waits, "LEADER_TIMEOUT_S", 0.0)
        await again.start()
        assert again.manager is not None
        assert again.manager.is_leader

    run(tmp_path / "kept", scenario)


def test_systemd_lets_a_restored_manager_read_its_log() -> None:
    unit = (Path(store_waits.__file__).parent.parent / "systemd" / "swarmd.service").read_text()
    (limit,) = re.findall(r"^TimeoutStartSec=(\d+)$", unit, re.MULTILINE)
    assert store_waits.RECOVERY_TIMEOUT_S < int(limit) < START_TIMEOUT_S


@pytest.mark.integration
@pytest.mark.parametrize("by", ["restore", "force"])
def test_recovery_with_a_damaged_log_fails_immediately(tmp_path: Path, by: str) -> None:
    async def scenario(swarm: Nodes) -> None:
        await bootstrap_and_copy(swarm, tmp_path / "copy")
        other = await swarm.bootstrap()
        await other.close()
        log = swarm.directory(1) / "raft"
        shutil.rmtree(log)
        shutil.copytree(tmp_path / "copy" / "raft", log)
        if by == "restore":
            recovery.force_new_cluster(log)
        again = swarm.make(1)
        async with asyncio.timeout(store_waits.LEADER_TIMEOUT_S / 2):
            await again.start()
            if by == "force":
                with pytest.raises(Unavailable, match="cannot become the only manager"):
                    await again.init(force_new_cluster(swarm))
        assert again.local.state is LocalNodeState.ERROR
        assert again.local.error.startswith("this manager cannot become the only manager: this manager's copy")
        assert again.local.is_manager

    run(tmp_path / "kept", scenario)


@pytest.mark.integration
def test_a_locked_manager_is_restored_locked(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap(ClusterSpec(auto_lock_managers=True))
        key = cluster_of(first).unlock_key
        await until(lambda: (swarm.directory(1) / "lock").exists())
        await first.close()
        backup(swarm.directory(1), tmp_path / "swarm.tar.gz")
        again = lose_and_restore(swarm, tmp_path / "swarm.tar.gz")
        await again.start()
        assert again.local.state is LocalNodeState.LOCKED
        await again.unlock(key)
        assert again.manager is not None
        assert again.manager.is_leader

    run(tmp_path / "kept", scenario)


@pytest.mark.integration
def test_log_of_another_swarm_is_reported(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        await bootstrap_and_copy(swarm, tmp_path / "copy")
        other = await swarm.bootstrap()
        await other.close()
        shutil.rmtree(swarm.directory(1) / "raft")
        shutil.copytree(tmp_path / "copy" / "raft", swarm.directory(1) / "raft")
        again = await swarm.restart(1)
        await until(lambda: again.local.state is LocalNodeState.ERROR)
        assert again.local.error == (
            f"{swarm.directory(1)}/raft is not the Raft log of this swarm: "
            f"stop swarmd, and restore all of {swarm.directory(1)}"
        )

    run(tmp_path / "kept", scenario)


@pytest.mark.integration
def test_membership_without_its_log_is_reported(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        await bootstrap_and_copy(swarm, tmp_path / "copy")
        swarm.directory(1).mkdir()
        shutil.copy(tmp_path / "copy" / "membership.json", swarm.directory(1))
        again = swarm.make(1)
        await again.start()
        await until(lambda: again.local.state is LocalNodeState.ERROR)
        assert "is not the Raft log of this swarm" in again.local.error

    run(tmp_path / "kept", scenario)


@pytest.mark.integration
def test_init_is_rejected_over_the_log_of_another_swarm(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        await bootstrap_and_copy(swarm, tmp_path / "copy")
        shutil.copytree(tmp_path / "copy" / "raft", swarm.directory(1) / "raft")
        with pytest.raises(
            FailedPrecondition, match=r"raft contains a swarm's Raft log, but .*membership\.json is missing"
        ):
            await swarm.bootstrap()
        assert (swarm.directory(1) / "raft" / "journal").exists()

    run(tmp_path / "kept", scenario)
