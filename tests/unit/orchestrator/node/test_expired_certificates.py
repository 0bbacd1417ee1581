"""A swarm that was down until its certificates expired."""

import asyncio
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from orchestrator import clock
from orchestrator.api.backend import Addresses, InitOptions, LocalNodeState
from orchestrator.model.files import ConfigObject
from orchestrator.node.membership_storage import MembershipStorage
from orchestrator.node.swarm_node import SwarmNode
from orchestrator.pki import authority
from orchestrator.raft.journal import DurableJournal
from orchestrator.state.actions import CreateConfig
from tests.support.until import until
from tests.unit.orchestrator.node.swarm_of_nodes import Nodes, cluster_of, nodes, ready

pytestmark = pytest.mark.integration

YEAR_S = 365 * 86400.0


def run(directory: Path, scenario: Callable[[Nodes], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with nodes(directory) as swarm:
            await scenario(swarm)

    asyncio.run(bounded())


def is_commit_index_saved(directory: Path) -> bool:
    """Whether the commit index on this manager's disk covers its whole log; it is saved once a second."""
    copy = shutil.copy(directory / "raft" / "journal", directory.with_suffix(".journal"))
    journal = DurableJournal(Path(copy))
    try:
        return len(journal) > 0 and journal.getRaftCommitIndex() == journal[-1][1]
    finally:
        journal._destroy()


async def shut_down_for_a_year(swarm: Nodes, manager: SwarmNode, issued_at: float = -YEAR_S) -> None:
    """Stop all nodes, and replace their certificates by ones issued `issued_at` seconds from now."""
    cluster = cluster_of(manager)
    managers = [number for number, node in swarm.running.items() if node.manager is not None]
    # Each poll reads megabytes.
    await until(lambda: all(is_commit_index_saved(swarm.directory(number)) for number in managers), interval_s=0.2)
    for number, node in swarm.running.items():
        await node.close()
        storage = MembershipStorage(swarm.directory(number))
        own, membership = storage.load()
        storage.save(authority.issue(cluster, own.node_id, own.role, clock.now() + issued_at), membership)


@pytest.mark.parametrize("managers", [1, 3])
def test_managers_recover_with_self_issued_certificates(tmp_path: Path, managers: int) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        cluster = cluster_of(first)
        for number in range(2, managers + 1):
            await swarm.join(number, cluster.manager_token)
        await until(lambda: ready(first) == managers)
        assert first.manager is not None
        await first.manager.propose((CreateConfig(ConfigObject("c1", "settings", b"a=1")),))
        await shut_down_for_a_year(swarm, first)
        again = [swarm.make(number) for number in range(1, managers + 1)]
        await asyncio.gather(*(node.start() for node in again))
        await until(lambda: all(node.manager is not None and node.manager.state.cluster == cluster for node in again))
        await until(lambda: any(node.manager is not None and node.manager.is_leader for node in again))
        await until(lambda: all(ready(node) == managers for node in again))
        # Readiness is replayed from the log, and does not imply a valid certificate.
        await until(lambda: all(node.certificate.validity[1] > clock.now() for node in again))
        assert [node.local.state for node in again] == [LocalNodeState.ACTIVE] * managers
        assert all(node.manager is not None and "c1" in node.manager.state.configs for node in again)

    run(tmp_path, scenario)


def test_a_certificate_made_by_a_clock_that_was_ahead_is_replaced(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        await until(lambda: ready(first) == 1)
        await shut_down_for_a_year(swarm, first, YEAR_S)
        again = await swarm.restart(1)
        await until(lambda: again.certificate.validity[0] <= clock.now())
        await until(lambda: again.manager is not None and again.manager.is_leader and ready(again) == 1)

    run(tmp_path, scenario)


def test_one_manager_recovers_by_forcing_a_new_cluster(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        await swarm.join(2, cluster_of(first).manager_token)
        await until(lambda: ready(first) == 2)
        await shut_down_for_a_year(swarm, first)
        again = await swarm.restart(1)
        await again.init(InitOptions(addresses=Addresses(listen=f"{swarm.address(1)}:2377"), force_new_cluster=True))
        await until(lambda: again.certificate.validity[1] > clock.now())
        assert again.local.state is LocalNodeState.ACTIVE

    run(tmp_path, scenario)


def test_worker_reports_the_expiry_and_can_rejoin(tmp_path: Path) -> None:
    async def scenario(swarm: Nodes) -> None:
        first = await swarm.bootstrap()
        token = cluster_of(first).worker_token
        worker = await swarm.join(2, token)
        await until(lambda: ready(first) == 2)
        node_id = worker.local.node_id
        await shut_down_for_a_year(swarm, first)
        first, worker = await swarm.restart(1), await swarm.restart(2)
        await until(lambda: first.manager is not None and first.manager.is_leader)
        assert (worker.local.state, worker.local.node_id) == (LocalNodeState.ERROR, node_id)
        assert worker.local.error.startswith("the certificate of this node expired on 20")
        assert worker.local.error.endswith("use docker swarm leave, then docker swarm join")
        await worker.leave()
        # The managers consider the old node up for a while, so it rejoins with another address.
        await swarm.join_as(worker, 3, token)
        await until(lambda: ready(first) == 3)
        assert worker.local.state is LocalNodeState.ACTIVE

    run(tmp_path, scenario)
