"""Join requests, and the manager's responses to them."""

import asyncio

import msgspec
import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from orchestrator import clock
from orchestrator.manager import forwarding
from orchestrator.manager.access import AuthorizationMiddleware
from orchestrator.manager.forwarding import LeaderTracker
from orchestrator.manager.joining import MembershipHandlers
from orchestrator.manager.leaving import LeaveHandler
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import NoLeader, Unavailable
from orchestrator.model.network import Network
from orchestrator.model.node import Node, NodeDescription, NodeRole, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.session import JoinReply, JoinRequest
from orchestrator.pki import authority
from orchestrator.state.actions import CreateCluster, CreateNetwork, SetNodeState
from orchestrator.state.levels import MAX_FEATURE_LEVEL, MIN_FEATURE_LEVEL
from tests.fakes.memory_store import MemoryStore

pytestmark = pytest.mark.integration

CLUSTER = authority.bootstrap_cluster("c1", ClusterSpec(), clock.now())


def a_request(token: str = CLUSTER.worker_token) -> JoinRequest:
    """The join request of a node with a new key."""
    _, certificate_request = authority.generate_key_and_csr()
    return JoinRequest(token, certificate_request, NodeDescription("host"), "10.1.0.5", level=MAX_FEATURE_LEVEL)


async def post_joins(store: MemoryStore, *requests: JoinRequest) -> list[tuple[int, str]]:
    """Send the requests in sequence, and return (status, body) for each."""

    async def add_raft_member(_: str) -> None:
        raise AssertionError("joining alone must not add a voter")

    async def demote(_: Node) -> None:
        raise AssertionError("there is no previous voter to demote")

    joining = MembershipHandlers(
        store,
        add_raft_member=add_raft_member,
        leave_handler=LeaveHandler(store, demote),
        secrets_key="key",
        manager_addresses=lambda: ("10.1.0.1:2377",),
    )
    application = web.Application(middlewares=[AuthorizationMiddleware(store, LeaderTracker(store).read_barrier).check])
    application.router.add_post("/join", joining.handle_join)
    responses = []
    async with TestClient(TestServer(application)) as client:
        for request in requests:
            async with client.post("/join", data=msgspec.json.encode(request), allow_redirects=False) as response:
                responses.append((response.status, await response.text()))
    return responses


async def initialized_store() -> MemoryStore:
    store = MemoryStore(clock=clock.now)
    await store.propose((CreateCluster(CLUSTER),))
    return store


def test_a_node_is_admitted_in_the_role_of_its_token() -> None:
    async def scenario() -> None:
        store = await initialized_store()
        worker, manager = await post_joins(store, a_request(), a_request(CLUSTER.manager_token))
        replies = [msgspec.json.decode(body, type=JoinReply) for _, body in (worker, manager)]
        assert [reply.role for reply in replies] == [NodeRole.WORKER, NodeRole.MANAGER]
        assert [bool(reply.secrets_key) for reply in replies] == [False, True]
        assert [store.state.node(reply.node_id).role for reply in replies] == [reply.role for reply in replies]

    asyncio.run(scenario())


def test_a_retried_join_is_idempotent() -> None:
    async def scenario() -> None:
        store, request = await initialized_store(), a_request()
        ((_, first),) = await post_joins(store, request)
        node_id = msgspec.json.decode(first, type=JoinReply).node_id
        assert len(node_id) == 25
        await store.propose((SetNodeState(node_id, NodeState.READY),))
        before = store.state.node(node_id)
        ((status, again),) = await post_joins(store, request)
        assert (status, msgspec.json.decode(again, type=JoinReply).node_id) == (200, node_id)
        assert list(store.state.nodes.values()) == [before]

    asyncio.run(scenario())


def test_a_different_key_makes_a_different_node() -> None:
    async def scenario() -> None:
        store, request = await initialized_store(), a_request()
        await post_joins(store, request, replace(request, certificate_request=a_request().certificate_request))
        assert len(store.state.nodes) == 2

    asyncio.run(scenario())


def test_a_key_has_one_role() -> None:
    async def scenario() -> None:
        store, request = await initialized_store(), a_request()
        _, (status, text) = await post_joins(store, request, replace(request, token=CLUSTER.manager_token))
        (node_id,) = store.state.nodes
        assert (status, text) == (400, f"node {node_id} has joined as a worker")

    asyncio.run(scenario())


def test_a_node_of_an_earlier_version_joins_as_a_worker_only() -> None:
    async def scenario() -> None:
        store = await initialized_store()
        as_worker, as_manager = (replace(a_request(token), level=MIN_FEATURE_LEVEL) for token in tokens)
        (admitted, _), refused = await post_joins(store, as_worker, as_manager)
        assert admitted == 200
        text = "this node has a version of swarmd that is too old for a manager of this swarm: upgrade it"
        assert refused == (400, text)
        assert len(store.state.nodes) == 1

    tokens = (CLUSTER.worker_token, CLUSTER.manager_token)
    asyncio.run(scenario())


def test_an_invalid_token_is_rejected_and_a_follower_redirects(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forwarding, "ELECTION_WAIT_S", 0.0)

    async def scenario() -> None:
        store = await initialized_store()
        assert await post_joins(store, a_request("nonsense")) == [(400, "invalid join token")]
        store.depose()
        assert await post_joins(store, a_request()) == [(421, "this manager is not the leader")]
        assert not store.state.nodes

    asyncio.run(scenario())


def test_a_leader_that_is_deposed_while_it_catches_up_redirects() -> None:
    class DeposedStore(MemoryStore):
        @property
        def leader_address(self) -> str | None:
            return "10.1.0.1" if self.is_leader else "10.1.0.2"

        async def read_barrier(self) -> None:
            self.depose()
            raise NoLeader

    async def scenario() -> None:
        assert await post_joins(DeposedStore(), a_request()) == [(421, "this manager is not the leader")]

    asyncio.run(scenario())


def test_a_manager_with_a_corrupt_state_redirects() -> None:
    class DamagedStore(MemoryStore):
        async def read_barrier(self) -> None:
            raise Unavailable("this manager's copy of the swarm's state is damaged")

    async def scenario() -> None:
        assert await post_joins(DamagedStore(), a_request()) == [(421, "this manager is not the leader")]

    asyncio.run(scenario())


def test_a_node_with_an_invalid_address_is_rejected() -> None:
    for address in ("", "host", "10.1.0.5; reboot", "10.1.0.5/24", "::1", "010.1.0.5"):
        store = MemoryStore(clock=clock.now)

        async def scenario(store: MemoryStore = store, address: str = address) -> None:
            await store.propose((CreateCluster(CLUSTER),))
            ((status, text),) = await post_joins(store, replace(a_request(), address=address))
            assert (status, text) == (400, "the node's address is not an IPv4 address")
            assert not store.state.nodes

        asyncio.run(scenario())


def test_a_node_address_inside_an_overlay_subnet_is_rejected() -> None:
    async def scenario() -> None:
        store = await initialized_store()
        await store.propose((CreateNetwork(Network("w", "webnet", "10.1.0.0/24", 4097)),))
        ((status, text),) = await post_joins(store, a_request())
        assert (status, text.partition(":")[0]) == (
            400,
            "the node's address 10.1.0.5 is within 10.1.0.0/24, the subnet of network webnet",
        )
        assert not store.state.nodes

    asyncio.run(scenario())
