"""Two nodes in one process, with real Raft and TLS on loopback addresses; engine and kernel are fakes."""

import asyncio
import errno
import os
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from orchestrator.api.app import create_app
from orchestrator.api.backend import Addresses, InitOptions, JoinOptions, LocalNodeState
from orchestrator.model.errors import InvalidArgument, Unavailable
from orchestrator.model.node import NodeRole
from orchestrator.model.replacing import replace
from orchestrator.node.swarm_node import SwarmNode
from orchestrator.raft import recovery
from orchestrator.raft.node import RAFT_PORT
from orchestrator.state.actions import UpdateNodeSpec
from orchestrator.state.cluster_state import ClusterState
from orchestrator.supervision import CRASHED
from tests.fakes.cluster_backend import FakeEngineClient
from tests.fakes.fake_data_plane import FakeDataPlane
from tests.support.until import until
from tests.unit.orchestrator.node.swarm_of_nodes import DEADLINE_S, cluster_of, fake_adapters, nodes, ready

# The Raft port is fixed, so concurrent test runs need different addresses.
_OWN = f"{os.getpid() // 250 % 250}.{os.getpid() % 250 + 1}"
FIRST, SECOND = f"127.101.{_OWN}", f"127.102.{_OWN}"


@asynccontextmanager
async def a_node(directory: Path, data_plane: FakeDataPlane) -> AsyncIterator[SwarmNode]:
    node = SwarmNode(
        directory,
        fake_adapters(data_plane=data_plane),
        make_api=lambda node: create_app(node, lambda: node.manager, FakeEngineClient(), can_forward=False),
    )
    try:
        yield node
    finally:
        await node.close()


async def bootstrap(node: SwarmNode, listen: str, advertise: str = FIRST, data_path_port: int = 0) -> None:
    addresses = Addresses(listen=listen, advertise=advertise, data_path_address="10.7.0.1")
    await node.init(InitOptions(addresses=addresses, data_path_port=data_path_port))


@pytest.mark.integration
def test_managers_listen_on_the_configured_ports(tmp_path: Path) -> None:
    """docker-py's own tests initialize every cluster on a port of their choice."""

    async def scenario() -> None:
        async with AsyncExitStack() as stack:
            kernel = FakeDataPlane()
            first = await stack.enter_async_context(a_node(tmp_path / "1", FakeDataPlane()))
            second = await stack.enter_async_context(a_node(tmp_path / "2", kernel))
            await bootstrap(first, "0.0.0.0:12377", data_path_port=4242)
            assert first.local.managers == ((first.local.node_id, f"{FIRST}:12377"),)
            assert first.manager is not None
            cluster = first.manager.state.cluster
            assert cluster is not None
            assert cluster.data_path_port == 4242
            # A client may update the node right away: it is ready and attached to the ingress network.
            (node,) = first.manager.state.nodes.values()
            assert node.is_ready
            assert node.gateways
            await second.join(
                JoinOptions(
                    addresses=Addresses(listen=f"{SECOND}:12388", advertise=SECOND),
                    remote_managers=(f"{FIRST}:12377",),
                    token=cluster.manager_token,
                )
            )
            addresses = [f"{FIRST}:12377", f"{SECOND}:12388"]
            assert [address for _, address in sorted(second.local.managers, key=lambda known: known[1])] == addresses
            # Traffic between managers and to agents uses these ports too.
            await until(lambda: bool(kernel.applied) and kernel.applied[-1].data_path_port == 4242)
            assert [peer.data_path_address for peer in kernel.applied[-1].peers] == ["10.7.0.1"]
            await second.certificate.renew()
            assert second.manager is not None
            listed = await second.manager.request_leader("GET", "/nodes", {"filters": '{"role":["manager"]}'})
            assert sorted(node["ManagerStatus"]["Addr"] for node in listed) == addresses
            with pytest.raises(Unavailable, match="the leader returned 404 for GET /nodes/none"):
                await second.manager.request_leader("GET", "/nodes/none", {})
            assert [node.is_ready for node in first.manager.state.nodes.values()] == [True, True]

    asyncio.run(asyncio.wait_for(scenario(), 3 * DEADLINE_S))


def test_an_advertised_port_is_the_one_listened_on(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with a_node(tmp_path, FakeDataPlane()) as node:
            with pytest.raises(InvalidArgument, match="must use the port listened on: 12377"):
                await bootstrap(node, "0.0.0.0:12377", f"{FIRST}:2377")
            assert not node.local.node_id

    asyncio.run(scenario())


@pytest.mark.integration
def test_node_leaves_although_a_standalone_container_uses_its_network(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        kernel = FakeDataPlane()
        monkeypatch.setattr(kernel, "remove", AsyncMock(side_effect=OSError("network webnet has active endpoints")))
        async with a_node(tmp_path, kernel) as node:
            await bootstrap(node, "0.0.0.0:12377")
            await node.leave()
            assert node.local.state is LocalNodeState.INACTIVE
            await bootstrap(node, "0.0.0.0:12377")

    asyncio.run(asyncio.wait_for(scenario(), 3 * DEADLINE_S))
    assert "network webnet has active endpoints" in caplog.text


@pytest.mark.integration
def test_leave_and_failed_init_keep_foreign_files(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with nodes(tmp_path) as swarm:
            swarm.directory(1).mkdir()
            (swarm.directory(1) / "swarm.tar.gz").write_text("a backup")
            with socket.create_server((swarm.address(1), RAFT_PORT)), pytest.raises(InvalidArgument, match="listen"):
                await swarm.bootstrap()
            assert os.listdir(swarm.directory(1)) == ["swarm.tar.gz"]
            node = await swarm.bootstrap()
            # A temporary file left by a crash.
            (swarm.directory(1) / "membership.json.draft").write_text("keys")
            await node.leave()
            assert os.listdir(swarm.directory(1)) == ["swarm.tar.gz"]

    asyncio.run(scenario())


@pytest.mark.integration
def test_a_promoted_node_whose_port_is_taken_becomes_a_manager_when_it_is_free(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        async with nodes(tmp_path) as swarm:
            first = await swarm.bootstrap()
            worker = await swarm.join(2, cluster_of(first).worker_token)
            assert first.manager is not None
            node = first.manager.state.nodes[worker.local.node_id]
            with socket.create_server((swarm.address(2), RAFT_PORT)):
                spec = replace(node.spec, role=NodeRole.MANAGER)
                await first.manager.propose((UpdateNodeSpec(node.id, node.version, spec),))
                await until(lambda: worker.certificate.certificate_role is NodeRole.MANAGER)
                await until(lambda: caplog.text.count("not renewed yet") >= 2)
                assert worker.manager is None
            await until(lambda: worker.manager is not None and worker.raft_status is not None)
            await until(lambda: len(cluster_managers(first)) == 2)

    asyncio.run(scenario())


@pytest.mark.integration
def test_failed_force_new_cluster_leaves_the_manager_running(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fails(_: Path) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    async def scenario() -> None:
        async with nodes(tmp_path) as swarm:
            node = await swarm.bootstrap()
            addresses = Addresses(listen=f"{swarm.address(1)}:2377", advertise=swarm.address(1))
            force_new_cluster = InitOptions(addresses=addresses, force_new_cluster=True)
            with monkeypatch.context() as patch:
                patch.setattr(recovery, "force_new_cluster", fails)
                with pytest.raises(Unavailable, match=r"cannot force a new cluster: .*No space left"):
                    await node.init(force_new_cluster)
            assert state_of(node).network_revision < recovery.FALLBACK_INCREMENT
            await until(lambda: ready(node) == 1)
            await node.init(force_new_cluster)
            assert state_of(node).network_revision > recovery.FALLBACK_INCREMENT
            await until(lambda: ready(node) == 1)

    asyncio.run(scenario())


def state_of(node: SwarmNode) -> ClusterState:
    assert node.manager is not None
    return node.manager.state


def cluster_managers(node: SwarmNode) -> list[str]:
    """The ids of the managers in this manager's state."""
    return [each.id for each in state_of(node).nodes.values() if each.role is NodeRole.MANAGER]


@pytest.mark.integration
def test_restarted_node_resumes_once_its_port_is_free(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with a_node(tmp_path, FakeDataPlane()) as node:
            await bootstrap(node, f"{FIRST}:2377")
            node_id = node.local.node_id
        with socket.socket() as holder:
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind((FIRST, 2377))
            holder.listen()
            async with a_node(tmp_path, FakeDataPlane()) as node:
                await node.start()
                assert node.local.state is LocalNodeState.ERROR
                assert "cannot participate in the cluster yet" in node.local.error
                holder.close()
                await until(lambda: node.local.state is LocalNodeState.ACTIVE)
                assert (node.local.node_id, node.local.error) == (node_id, "")
                await until(lambda: node.manager is not None and node.manager.is_leader)

    asyncio.run(scenario())


@pytest.mark.integration
def test_partial_role_change_exits_the_daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        crashed: list[str] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: crashed.append(context[CRASHED]))
        async with a_node(tmp_path, FakeDataPlane()) as node:
            await bootstrap(node, f"{FIRST}:2377")
            _, membership = node._storage.identity_and_settings
            monkeypatch.setattr(node._components, "start_manager", AsyncMock(side_effect=RuntimeError("half")))
            with pytest.raises(RuntimeError, match="half"):
                await node._components.change_role(NodeRole.MANAGER, membership)
        assert crashed == ["role of the node"]

    asyncio.run(scenario())
