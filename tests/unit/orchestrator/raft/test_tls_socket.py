"""Peer authentication on the Raft port, and data transfer over TLS."""

import asyncio
import contextlib
import pickle
import socket
import ssl
import struct
import zlib
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from orchestrator.model.node import Node, NodeDescription, NodeRole, NodeSpec
from orchestrator.raft.tls_socket import UNSENT_MAX, TlsSocket, wrap_tls
from orchestrator.raft.voters import Voters
from orchestrator.state.actions import AddNode
from tests.unit.orchestrator.raft.group import Group, peer_tls, until, wait_caught_up

DEADLINE_S = 10.0


def node(number: int) -> Node:
    spec, address = NodeSpec(role=NodeRole.MANAGER), f"127.0.0.{number}"
    return Node(f"node-{number}", spec, NodeDescription("h"), address, role=NodeRole.MANAGER)


def message(content: object) -> bytes:
    """The content in PySyncObj's framing."""
    body = zlib.compress(pickle.dumps(content), 3)
    return struct.pack("i", len(body)) + body


async def is_rejected(group: Group, context: ssl.SSLContext, first_message: object, source: str = "127.0.0.1") -> bool:
    """Whether a peer with this certificate and first message is disconnected before the handshake timeout."""
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", group.port, ssl=context, server_hostname="x", local_addr=(source, 0)
    )
    try:
        writer.write(message(first_message))
        async with asyncio.timeout(1.0):
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                return await reader.read() == b""
        return True
    except TimeoutError:
        return False
    finally:
        writer.close()


def run(directory: Path, scenario: Callable[[Group], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(DEADLINE_S), Group(directory) as group:
            leader = await group.bootstrap()
            second = group.start(2, [1])
            await leader.propose([AddNode(node(number)) for number in (1, 2, 3)])
            await Voters(leader).add_manager(second.address)
            await wait_caught_up(second)
            await second.close()
            await until(leader, lambda: not any(leader.peers.values()))
            await scenario(group)

    asyncio.run(bounded())


@pytest.mark.integration
def test_manager_at_its_own_address_is_accepted(tmp_path: Path) -> None:
    async def scenario(group: Group) -> None:
        assert not await is_rejected(group, peer_tls(2).client_context(), f"127.0.0.2:{group.port}")

    run(tmp_path, scenario)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("number", "role"),
    [(3, NodeRole.MANAGER), (9, NodeRole.MANAGER), (2, NodeRole.WORKER)],
    ids=["another manager", "a manager that was removed", "a worker"],
)
def test_other_certificates_are_rejected(tmp_path: Path, number: int, role: NodeRole) -> None:
    async def scenario(group: Group) -> None:
        assert await is_rejected(group, peer_tls(number, role).client_context(), f"127.0.0.2:{group.port}")

    run(tmp_path, scenario)


@pytest.mark.integration
def test_rejoined_machine_is_accepted_from_its_own_address(tmp_path: Path) -> None:
    """A manager that was offline does not know the new node yet, and must not reject it as leader."""

    async def scenario(group: Group) -> None:
        first_message = f"127.0.0.2:{group.port}"
        assert not await is_rejected(group, peer_tls(9).client_context(), first_message, source="127.0.0.2")
        assert await is_rejected(group, peer_tls(3).client_context(), first_message, source="127.0.0.2")

    run(tmp_path, scenario)


@pytest.mark.integration
@pytest.mark.parametrize("first_message", ["readonly", "127.0.0.7:1", ["status"], {}], ids=repr)
def test_first_message_must_be_a_known_address(tmp_path: Path, first_message: object) -> None:
    async def scenario(group: Group) -> None:
        assert await is_rejected(group, peer_tls(2).client_context(), first_message)

    run(tmp_path, scenario)


@pytest.mark.integration
def test_peer_without_a_certificate_is_rejected(tmp_path: Path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    async def scenario(group: Group) -> None:
        assert await is_rejected(group, context, f"127.0.0.2:{group.port}")

    run(tmp_path, scenario)


# Data transfer ---------------------------------------------------------------------------------------------


def pair() -> tuple[TlsSocket, TlsSocket]:
    """Both ends of a connection whose handshake has not started."""
    accepting, connecting = socket.socketpair()
    for raw in (accepting, connecting):
        raw.setblocking(False)
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2**16)
    tls = peer_tls(1)
    return (
        wrap_tls(accepting, tls.server_context(), lambda _: "client", server_side=True),
        wrap_tls(connecting, tls.client_context(), lambda _: "server", server_side=False),
    )


def receive(end: TlsSocket) -> bytes:
    try:
        return end.recv(2**18)
    except BlockingIOError:
        return b""


def test_data_sent_during_the_handshake_arrives_first() -> None:
    server, client = pair()
    with contextlib.closing(server), contextlib.closing(client):
        assert client.send(b"name ") == 5
        assert client.send(b"and more") == 8
        received = b""
        for _ in range(10):
            received += receive(server)
            receive(client)
        assert (received, server.peer, client.peer) == (b"name and more", "client", "server")


def test_buffer_during_the_handshake_is_limited() -> None:
    server, client = pair()
    with contextlib.closing(server), contextlib.closing(client), pytest.raises(OSError, match="too much"):
        client.send(b"x" * (UNSENT_MAX + 1))


def test_large_transfer_passes_through_a_small_socket_buffer() -> None:
    server, client = pair()
    data = bytes(range(256)) * 2**14
    with contextlib.closing(server), contextlib.closing(client):
        client.send(b"")
        for _ in range(10):
            receive(server)
            receive(client)
        sent, received, waits = 0, b"", 0
        while len(received) < len(data):
            with contextlib.suppress(BlockingIOError):
                sent += client.send(data[sent:])
            waits += sent < len(data)
            received += receive(server)
        assert received == data
        assert waits > 10


def test_admit_callback_can_reject_the_peer() -> None:
    def refuse(_: ssl.SSLSocket) -> str:
        raise ConnectionRefusedError("not you")

    accepting, connecting = socket.socketpair()
    for raw in (accepting, connecting):
        raw.setblocking(False)
    tls = peer_tls(1)
    server = wrap_tls(accepting, tls.server_context(), refuse, server_side=True)
    client = wrap_tls(connecting, tls.client_context(), lambda _: "server", server_side=False)

    def handshake() -> None:
        client.send(b"name")
        for _ in range(10):
            receive(server)
            receive(client)

    with contextlib.closing(server), contextlib.closing(client), pytest.raises(ConnectionRefusedError, match="not you"):
        handshake()
