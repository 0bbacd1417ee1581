"""A copy of a node's state folder, restored whole or in part."""

import asyncio
import re
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from orchestrator.api.backend import Addresses, InitOptions, LocalNodeState
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.errors import FailedPrecondition, Unavailable
from orchestrator.model.files import ConfigObject
from orchestrator.model.task import TaskState
from orchestrator.node import store_waits
from orchestrator.node.swarm_node import SwarmNode
from orchestrator.operation.backup import START_DEADLINE_S, backup, restore
from orchestrator.raft import recovery
from orchestrator.state.actions import CreateConfig, CreateService
from tests.builders import a_service, a_spec
from tests.unit.node.swarm_of_nodes import Nodes, cluster_of, nodes, ready
from tests.until import until


def run(directory: Path, scenario: Callable[[Nodes], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with nodes(directory) as rig:
            await scenario(rig)

    asyncio.run(bounded())


async def found_and_copy(rig: Nodes, copy: Path, managers: int = 1) -> Cluster:
    """A swarm with a config. The folder of its first manager is copied while that is stopped, and lost afterwards."""
    first = await rig.found()
    for number in range(2, managers + 1):
        await rig.join(number, cluster_of(first).manager_token)
    await until(lambda: ready(first) == managers)
    cluster = cluster_of(first)
    assert first.manager is not None
    await first.manager.propose((CreateConfig(ConfigObject("c1", "settings", b"a=1")),))
    for node in rig.running.values():
        await node.close()
    shutil.copytree(rig.directory(1), copy)
    shutil.rmtree(rig.directory(1))
    return cluster


def alone(rig: Nodes) -> InitOptions:
    """The options of `docker swarm init --force-new-cluster`."""
    return InitOptions(addresses=Addresses(listen=f"{rig.address(1)}:2377"), force_new_cluster=True)


@pytest.mark.parametrize("managers", [1, 3])
def test_a_restored_manager_has_the_swarm(tmp_path: Path, managers: int) -> None:
    async def scenario(rig: Nodes) -> None:
        cluster = await found_and_copy(rig, tmp_path / "copy", managers)
        shutil.copytree(tmp_path / "copy", rig.directory(1))
        again = rig.make(1)
        await again.start()
        if managers > 1:
            await again.init(alone(rig))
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
    await manager.manager.propose((CreateService(a_service(a_spec(name=service, replicas=2), service_id=service)),))
    await served(manager, service)


def lose_and_restore(rig: Nodes, file: Path) -> SwarmNode:
    """Node 1 from its backup, not started yet."""
    shutil.rmtree(rig.directory(1))
    restore(rig.directory(1), file)
    return rig.make(1)


def test_workers_follow_a_restored_manager_although_they_know_more(tmp_path: Path) -> None:
    """Also when the same backup is restored once more, while the worker is away."""

    async def scenario(rig: Nodes) -> None:
        manager = await rig.found()
        await rig.join(2, cluster_of(manager).worker_token)
        await until(lambda: ready(manager) == 2)
        await serve(manager, "kept")
        await manager.close()
        backup(rig.directory(1), tmp_path / "swarm.tar.gz")
        manager = await rig.restart(1)
        for away in (False, True):
            await serve(manager, f"lost-{away}")
            # Each start is another term, and each service brings further revisions.
            manager = await rig.restart(1)
            await serve(manager, f"lost-{away}-too")
            if away:
                await rig.running[2].close()
            await manager.close()
            manager = lose_and_restore(rig, tmp_path / "swarm.tar.gz")
            await manager.start()
            if away:
                await rig.restart(2)
            await serve(manager, f"new-{away}")
            await served(manager, "kept")

    run(tmp_path / "kept", scenario)


def test_the_other_managers_are_workers_after_a_restore(tmp_path: Path) -> None:
    async def scenario(rig: Nodes) -> None:
        first = await rig.found()
        for number in (2, 3):
            await rig.join(number, cluster_of(first).manager_token)
        await until(lambda: ready(first) == 3)
        for node in rig.running.values():
            await node.close()
        backup(rig.directory(1), tmp_path / "swarm.tar.gz")
        again = lose_and_restore(rig, tmp_path / "swarm.tar.gz")
        await again.start()
        assert again.manager is not None
        assert again.manager.is_leader
        others = [await rig.restart(number) for number in (2, 3)]
        await until(lambda: ready(again) == 3 and all(node.manager is None for node in others))

    run(tmp_path / "kept", scenario)


def test_no_manager_is_restored_beside_those_that_live(tmp_path: Path) -> None:
    async def scenario(rig: Nodes) -> None:
        first = await rig.found()
        for number in (2, 3):
            await rig.join(number, cluster_of(first).manager_token)
        await until(lambda: ready(first) == 3)
        await first.close()
        backup(rig.directory(1), tmp_path / "swarm.tar.gz")
        await rig.running[2].close()
        with pytest.raises(FailedPrecondition, match=f"the manager {rig.address(3)} is still reachable"):
            lose_and_restore(rig, tmp_path / "swarm.tar.gz")
        assert not rig.directory(1).exists()

    run(tmp_path / "kept", scenario)


def test_a_restored_manager_may_read_its_log_for_longer_than_a_new_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(rig: Nodes) -> None:
        first = await rig.found()
        await first.close()
        backup(rig.directory(1), tmp_path / "swarm.tar.gz")
        again = lose_and_restore(rig, tmp_path / "swarm.tar.gz")
        monkeypatch.setattr(store_waits, "LEADER_DEADLINE_S", 0.0)
        await again.start()
        assert again.manager is not None
        assert again.manager.is_leader

    run(tmp_path / "kept", scenario)


def test_systemd_lets_a_restored_manager_read_its_log() -> None:
    unit = (Path(store_waits.__file__).parent.parent / "systemd" / "swarmd.service").read_text()
    (limit,) = re.findall(r"^TimeoutStartSec=(\d+)$", unit, re.MULTILINE)
    assert store_waits.ALONE_DEADLINE_S < int(limit) < START_DEADLINE_S


@pytest.mark.parametrize("by", ["restore", "force"])
def test_a_manager_does_not_wait_to_lead_alone_with_a_damaged_log(tmp_path: Path, by: str) -> None:
    async def scenario(rig: Nodes) -> None:
        await found_and_copy(rig, tmp_path / "copy")
        other = await rig.found()
        await other.close()
        log = rig.directory(1) / "raft"
        shutil.rmtree(log)
        shutil.copytree(tmp_path / "copy" / "raft", log)
        if by == "restore":
            recovery.stand_alone(log)
        again = rig.make(1)
        async with asyncio.timeout(store_waits.LEADER_DEADLINE_S / 2):
            await again.start()
            if by == "force":
                with pytest.raises(Unavailable, match="cannot become the only manager"):
                    await again.init(alone(rig))
        assert again.local.state is LocalNodeState.ERROR
        assert again.local.error.startswith("this manager cannot become the only manager: this manager's copy")
        assert again.local.is_manager

    run(tmp_path / "kept", scenario)


def test_a_locked_manager_is_restored_locked(tmp_path: Path) -> None:
    async def scenario(rig: Nodes) -> None:
        first = await rig.found(ClusterSpec(auto_lock_managers=True))
        key = cluster_of(first).unlock_key
        await until(lambda: (rig.directory(1) / "lock").exists())
        await first.close()
        backup(rig.directory(1), tmp_path / "swarm.tar.gz")
        again = lose_and_restore(rig, tmp_path / "swarm.tar.gz")
        await again.start()
        assert again.local.state is LocalNodeState.LOCKED
        await again.unlock(key)
        assert again.manager is not None
        assert again.manager.is_leader

    run(tmp_path / "kept", scenario)


def test_a_log_in_another_swarm_is_named(tmp_path: Path) -> None:
    async def scenario(rig: Nodes) -> None:
        await found_and_copy(rig, tmp_path / "copy")
        other = await rig.found()
        await other.close()
        shutil.rmtree(rig.directory(1) / "raft")
        shutil.copytree(tmp_path / "copy" / "raft", rig.directory(1) / "raft")
        again = await rig.restart(1)
        await until(lambda: again.local.state is LocalNodeState.ERROR)
        assert again.local.error == (
            f"{rig.directory(1)}/raft is not the Raft log of this swarm: "
            f"stop swarmd, and restore all of {rig.directory(1)}"
        )

    run(tmp_path / "kept", scenario)


def test_a_membership_without_its_log_is_named(tmp_path: Path) -> None:
    async def scenario(rig: Nodes) -> None:
        await found_and_copy(rig, tmp_path / "copy")
        rig.directory(1).mkdir()
        shutil.copy(tmp_path / "copy" / "membership.json", rig.directory(1))
        again = rig.make(1)
        await again.start()
        await until(lambda: again.local.state is LocalNodeState.ERROR)
        assert "is not the Raft log of this swarm" in again.local.error

    run(tmp_path / "kept", scenario)


def test_nobody_founds_a_swarm_over_the_log_of_another(tmp_path: Path) -> None:
    async def scenario(rig: Nodes) -> None:
        await found_and_copy(rig, tmp_path / "copy")
        shutil.copytree(tmp_path / "copy" / "raft", rig.directory(1) / "raft")
        with pytest.raises(
            FailedPrecondition, match=r"raft contains a swarm's Raft log, but .*membership\.json is missing"
        ):
            await rig.found()
        assert (rig.directory(1) / "raft" / "journal").exists()

    run(tmp_path / "kept", scenario)
