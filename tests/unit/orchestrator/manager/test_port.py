"""Authorization on the management port: anonymous clients, workers, forged certificates and former members."""

import asyncio
import contextlib
import io
import resource
import ssl
from collections.abc import Awaitable, Callable, Sequence

import aiohttp
import msgspec
import pytest

from orchestrator import clock
from orchestrator.manager.connection_limit_rules import UNAUTHENTICATED_PER_ADDRESS_MAX
from orchestrator.model.limits import MAX_API_BODY_BYTES, MAX_JOIN_BYTES
from orchestrator.model.node import NodeDescription, NodeRole, NodeSpec, NodeState
from orchestrator.model.session import JoinRequest
from orchestrator.pki import authority
from orchestrator.state import actions as act
from tests.unit.orchestrator.manager.port import (
    CLUSTER,
    FOREIGN,
    Port,
    anonymous_tls,
    is_closed_by_peer,
    issued,
    self_signed,
    served,
)

pytestmark = pytest.mark.integration

DEADLINE_S = 10.0
JSON = {"Content-Type": "application/json"}
MANAGERS_PATHS = (
    ("POST", "/raft"),
    ("GET", "/api/v1.45/services"),
    ("GET", "/api/v1.45/swarm"),
    ("GET", "/api/v1.45/secrets"),
    ("GET", "/api/v1.45/networks"),
    ("GET", "/api/v1.45/info"),
    ("POST", "/api/v1.45/services/create"),
    ("GET", "/api/_ping"),
    ("GET", "/"),
    ("GET", "/session/"),
    ("GET", "//session"),
    ("POST", "/ca/../raft"),
)
MEMBERS_PATHS = (("GET", "/session"), ("POST", "/renew"), ("POST", "/leave"))
ALL_PATHS = MANAGERS_PATHS + MEMBERS_PATHS


def run(scenario: Callable[[Port], Awaitable[None]], *, is_leader: bool = True) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(3 * DEADLINE_S), served(is_leader=is_leader) as port:
            await scenario(port)

    asyncio.run(bounded())


async def send(port: Port, tls: ssl.SSLContext, method: str, path: str, data: bytes = b"") -> tuple[int, str]:
    (response,) = await responses(port, tls, [(method, path)], data)
    return response


async def responses(
    port: Port, tls: ssl.SSLContext, requests: Sequence[tuple[str, str]], data: bytes = b""
) -> list[tuple[int, str]]:
    """(status, text) for each (method, path)."""
    found = []
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls)) as http:
        for method, path in requests:
            url = f"https://127.0.0.1:{port.number}{path}"
            body = io.BytesIO(data) if data else None
            async with http.request(method, url, data=body, headers=JSON, allow_redirects=False) as response:
                found.append((response.status, await response.text()))
    return found


async def rejections(port: Port, tls: ssl.SSLContext, paths: Sequence[tuple[str, str]]) -> set[tuple[int, str]]:
    return set(await responses(port, tls, paths))


@pytest.mark.parametrize("is_leader", [True, False])
def test_an_anonymous_client_gets_only_the_root_certificate(is_leader: bool) -> None:
    async def scenario(port: Port) -> None:
        assert await send(port, anonymous_tls(), "GET", "/ca") == (200, CLUSTER.ca_certificate)
        assert await rejections(port, anonymous_tls(), ALL_PATHS) == {(403, "a swarm certificate is required")}

    run(scenario, is_leader=is_leader)


@pytest.mark.parametrize("is_leader", [True, False])
def test_a_worker_is_rejected_on_every_manager_path(is_leader: bool) -> None:
    async def scenario(port: Port) -> None:
        if is_leader:
            await port.add("w1", NodeRole.WORKER)
        worker = authority.client_context(issued("w1", NodeRole.WORKER))
        assert await rejections(port, worker, MANAGERS_PATHS) == {(403, "a manager certificate is required")}

    run(scenario, is_leader=is_leader)


def test_a_manager_is_authorized() -> None:
    async def scenario(port: Port) -> None:
        manager = authority.client_context(issued("m1", NodeRole.MANAGER))
        status, text = await send(port, manager, "GET", "/api/v1.45/nodes")
        assert status == 200
        assert "m1" in text

    run(scenario)


@pytest.mark.parametrize(
    "forger",
    [
        issued("m1", NodeRole.MANAGER, FOREIGN),
        self_signed("m1", NodeRole.MANAGER),
        issued("m1", NodeRole.MANAGER, at=clock.now() - CLUSTER.spec.node_certificate_expiry - 60),
        issued("m1", NodeRole.MANAGER, at=clock.now() + 7200),
    ],
    ids=["another cluster's", "self-signed", "expired", "not yet valid"],
)
@pytest.mark.parametrize("path", ["/api/v1.45/secrets", "/session", "/ca"])
def test_forged_and_expired_certificates_end_the_connection(forger: authority.NodeIdentity, path: str) -> None:
    async def scenario(port: Port) -> None:
        with pytest.raises((aiohttp.ClientError, ssl.SSLError, ConnectionError)):
            await send(port, authority.client_context(forger), "GET", path)

    run(scenario)


def test_a_removed_member_is_rejected_on_every_path() -> None:
    async def scenario(port: Port) -> None:
        await port.add("gone", NodeRole.WORKER)
        await port.store.propose((act.RemoveNode("gone", force=True),))
        for role in NodeRole:
            former = authority.client_context(issued("gone", role))
            assert {status for status, _ in await rejections(port, former, ALL_PATHS)} == {403}

    run(scenario)


def test_a_manager_that_was_demoted_has_a_worker_s_rights() -> None:
    async def scenario(port: Port) -> None:
        await port.add("m2", NodeRole.MANAGER)
        node = port.store.state.node("m2")
        demotion = act.UpdateNodeSpec("m2", node.version, NodeSpec(NodeRole.WORKER))
        await port.store.propose((demotion, act.SetNodeRole("m2", NodeRole.WORKER)))
        former = authority.client_context(issued("m2", NodeRole.MANAGER))
        assert await rejections(port, former, MANAGERS_PATHS) == {(403, "a manager certificate is required")}
        # A bad request instead of a 403: the former manager may still renew, and so gets a worker's certificate.
        assert (await send(port, former, "POST", "/renew"))[0] == 400

    run(scenario)


def test_a_follower_redirects_an_unknown_member_instead_of_rejecting_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("orchestrator.manager.forwarding.ELECTION_WAIT_S", 0.0)

    async def scenario(port: Port) -> None:
        newcomer = authority.client_context(issued("new", NodeRole.WORKER))
        assert await rejections(port, newcomer, MEMBERS_PATHS) == {(421, "this manager is not the leader")}

    run(scenario, is_leader=False)


def test_a_member_that_has_left_may_only_retry_leaving() -> None:
    async def scenario(port: Port) -> None:
        await port.add("left", NodeRole.WORKER)
        await port.store.propose((act.BeginLeaving("left"), act.SetNodeState("left", NodeState.DOWN)))
        former = authority.client_context(issued("left", NodeRole.WORKER))
        assert (await send(port, former, "GET", "/session"))[0] == 403
        assert (await send(port, former, "POST", "/renew"))[0] == 403
        assert (await send(port, former, "POST", "/leave"))[0] == 204

    run(scenario)


# Limits ----------------------------------------------------------------------------------------------------


def a_join(token: str, padding: str = "") -> bytes:
    _, request = authority.generate_key_and_csr()
    return msgspec.json.encode(JoinRequest(token, request, NodeDescription(f"host{padding}"), "10.1.0.5"))


def test_bad_tokens_are_rejected_without_lasting_effect() -> None:
    token = authority.new_token(CLUSTER.ca_certificate)

    async def scenario(port: Port) -> None:
        url = f"https://127.0.0.1:{port.number}/join"
        before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=anonymous_tls(), limit=4)) as http:

            async def attempt() -> tuple[int, str]:
                async with http.post(url, data=a_join(token)) as response:
                    return response.status, await response.text()

            responses = [
                response for _ in range(20) for response in await asyncio.gather(*(attempt() for _ in range(20)))
            ]
        assert set(responses) == {(400, "A valid join token is necessary to join this cluster")}
        assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 32 * 1024
        assert list(port.store.state.nodes) == ["m1"]

    run(scenario)


def test_the_body_size_of_an_anonymous_request_is_limited() -> None:
    async def scenario(port: Port) -> None:
        large = a_join(CLUSTER.worker_token, "x" * MAX_JOIN_BYTES)
        assert (await send(port, anonymous_tls(), "POST", "/join", large))[0] == 413
        assert (await send(port, anonymous_tls(), "POST", "/join", b"\xff" * 100))[0] == 400
        assert (await send(port, anonymous_tls(), "POST", "/join", a_join(CLUSTER.worker_token)))[0] == 200

    run(scenario)


def test_a_manager_may_forward_any_body_that_the_api_accepts() -> None:
    async def scenario(port: Port) -> None:
        manager = authority.client_context(issued("m1", NodeRole.MANAGER))
        # The request is rejected for its content, so the body was read.
        body = b'{"Name": "x", "Data": "' + b"QUFB" * (MAX_API_BODY_BYTES // 4 - 100) + b'"}'
        status, text = await send(port, manager, "POST", "/api/v1.45/configs/create", body)
        assert (status, "less than" in text) == (400, True)

    run(scenario)


def test_the_unauthenticated_limit_does_not_lock_out_members() -> None:
    async def scenario(port: Port) -> None:
        held = [
            (await asyncio.open_connection("127.0.0.1", port.number, ssl=anonymous_tls()))[1]
            for _ in range(UNAUTHENTICATED_PER_ADDRESS_MAX)
        ]
        with pytest.raises((aiohttp.ClientError, ConnectionError)):
            await send(port, anonymous_tls(), "GET", "/ca")
        # The address now belongs to a node, so its connections are admitted to the handshake.
        await port.add("w1", NodeRole.WORKER, "127.0.0.1")
        worker = authority.client_context(issued("w1", NodeRole.WORKER))
        assert (await send(port, worker, "POST", "/renew"))[0] == 400
        for writer in held:
            writer.close()

    run(scenario)


@pytest.mark.parametrize(
    "data", [b"", b"\x16\x03\x01", b"\x00" * 100_000, b"GET / HTTP/1.1\r\n\r\n", b"SSH-2.0-x\r\n" * 1000]
)
def test_garbage_closes_the_connection_and_the_next_client_is_served(
    data: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("orchestrator.manager.listener.HANDSHAKE_TIMEOUT_S", 0.3)

    async def scenario(port: Port) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
        with contextlib.suppress(ConnectionError):
            writer.write(data)
        assert await is_closed_by_peer(reader, DEADLINE_S)
        writer.transport.abort()
        assert (await send(port, anonymous_tls(), "GET", "/ca"))[0] == 200

    run(scenario)


def test_an_idle_unauthenticated_connection_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orchestrator.manager.listener.UNAUTHENTICATED_LIFETIME_S", 0.3)

    async def scenario(port: Port) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port.number, ssl=anonymous_tls())
        assert await is_closed_by_peer(reader, DEADLINE_S)
        writer.transport.abort()

    run(scenario)
