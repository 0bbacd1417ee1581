"""Gossip over real sockets on 127.0.0.0/8: each node has an address of its own."""

import asyncio
import contextlib
import os
import socket
from collections.abc import AsyncIterator, Callable

import pytest

from orchestrator.model.gossip import GossipConfiguration, Keyring
from orchestrator.model.network import Peer
from orchestrator.network.gossip import gossip
from orchestrator.network.gossip.gossip import GossipNode
from orchestrator.network.gossip.message_rules import Kind, MemberState, Message, Update
from orchestrator.network.gossip.messages import MAX_DATAGRAM_BYTES, NONCE_BYTES, Sealer
from tests.support.reserved_port import reserved_port
from tests.support.until import until

pytestmark = pytest.mark.integration

DEADLINE_S = 20.0
KEYRING = Keyring("cluster", ("first",))
NEXT = Keyring("cluster", ("first", "second"))
ROTATED = Keyring("cluster", ("second", "first"))
NAMES = ("a", "b", "c")
ADDRESSES = {name: f"127.7.46.{number}" for number, name in enumerate(NAMES, start=11)}
NON_MEMBER = "127.7.46.99"


def configuration(name: str, keyring: Keyring = KEYRING) -> GossipConfiguration:
    others = tuple(Peer(other, address) for other, address in ADDRESSES.items() if other != name)
    return GossipConfiguration(name, ADDRESSES[name], keyring, others)


class Nodes:
    """Three nodes in one process."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.nodes = {name: GossipNode(port=port) for name in NAMES}
        self.running: dict[str, asyncio.Task[None]] = {}
        self.dead_ever: dict[str, frozenset[str]] = dict.fromkeys(NAMES, frozenset())

    def start(self, name: str, keyring: Keyring = KEYRING) -> None:
        self.nodes[name].configure(configuration(name, keyring))
        self.running[name] = asyncio.create_task(self.nodes[name].run())

    async def stop(self, name: str) -> None:
        task = self.running.pop(name)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    async def until(self, name: str, condition: Callable[[], bool]) -> float:
        """Wait for a condition on the node's set of dead members, and return the elapsed seconds."""
        began = asyncio.get_running_loop().time()
        async with asyncio.timeout(DEADLINE_S):
            while not condition():
                await self.nodes[name].wait_changed()
                self.dead_ever[name] |= self.nodes[name].dead
        return asyncio.get_running_loop().time() - began

    async def wait_handshakes(self) -> None:
        """Wait until all nodes have responded to one another. Until then no member can be suspected."""
        await until(lambda: all(len(self.nodes[name].responded) == len(self.running) - 1 for name in self.running))

    async def dropped(self, name: str, reason: str) -> None:
        """Wait until the node has dropped a datagram for this reason."""
        await until(lambda: self.nodes[name].dropped.get(reason))

    def send(self, datagram: bytes, source: str, to: str = "a") -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.bind((source, 0))
            sender.sendto(datagram, (ADDRESSES[to], self.port))


@contextlib.asynccontextmanager
async def stopped_nodes() -> AsyncIterator[Nodes]:
    """Yield nodes that are not running yet, and stop any running ones on exit."""
    with reserved_port() as port:
        nodes = Nodes(port)
        try:
            yield nodes
        finally:
            for name in list(nodes.running):
                await nodes.stop(name)


@contextlib.asynccontextmanager
async def running() -> AsyncIterator[Nodes]:
    async with stopped_nodes() as nodes:
        for name in NAMES:
            nodes.start(name)
        await nodes.wait_handshakes()
        yield nodes


def test_stopped_node_is_declared_dead_and_alive_again_after_restart() -> None:
    async def scenario() -> None:
        async with running() as nodes:
            assert all(node.dead == frozenset() for node in nodes.nodes.values())
            await nodes.stop("c")
            await nodes.until("a", lambda: nodes.nodes["a"].dead == {"c"})
            await nodes.until("b", lambda: nodes.nodes["b"].dead == {"c"})
            nodes.start("c")
            await nodes.until("a", lambda: not nodes.nodes["a"].dead)
            await nodes.until("b", lambda: not nodes.nodes["b"].dead)

    asyncio.run(scenario())


def test_key_rotation_causes_no_false_positives(monkeypatch: pytest.MonkeyPatch) -> None:
    opened: set[tuple[str, str]] = set()
    """The (sender, receiver) pairs of decrypted messages."""
    read = Sealer.open

    def record(sealer: Sealer, datagram: bytes, reader: str) -> Message:
        message = read(sealer, datagram, reader)
        opened.add((message.sender, reader))
        return message

    monkeypatch.setattr(Sealer, "open", record)

    async def scenario() -> None:
        async with running() as nodes:
            for keyring in (NEXT, ROTATED, Keyring("cluster", ("second", "third"))):
                for name in NAMES:
                    nodes.nodes[name].configure(configuration(name, keyring))
                    opened.clear()
                    await until(lambda: len(opened) == len(NAMES) * (len(NAMES) - 1))
            assert all(node.dead == frozenset() for node in nodes.nodes.values())
            assert all(not node.dropped.get("unknown key") for node in nodes.nodes.values())
            await nodes.stop("c")
            await nodes.until("a", lambda: nodes.nodes["a"].dead == {"c"})

    asyncio.run(scenario())


def test_datagrams_from_non_members_are_dropped_and_counted() -> None:
    async def scenario() -> None:
        async with running() as nodes:
            declaration = Message("b", 1, 1, Kind.GOSSIP, 0, updates=(Update("c", MemberState.DEAD, 2**30, "b"),))
            nonce = os.urandom(NONCE_BYTES)
            for datagram, source, reason in (
                (b"hello", NON_MEMBER, "unknown source"),
                (b"\xff" * 500, ADDRESSES["b"], "bad header"),
                (bytes(MAX_DATAGRAM_BYTES + 100), ADDRESSES["b"], "oversize"),
                (Sealer(Keyring("cluster", ("other",))).seal(declaration, "a", nonce), ADDRESSES["b"], "unknown key"),
                (
                    Sealer(Keyring("other", ("first",))).seal(declaration, "a", nonce),
                    ADDRESSES["b"],
                    "cluster id mismatch",
                ),
                (Sealer(KEYRING).seal(declaration, "c", nonce), ADDRESSES["b"], "authentication failed"),
                (Sealer(KEYRING).seal(declaration, "a", nonce), ADDRESSES["b"], "unproven"),
            ):
                nodes.send(datagram, source)
                await nodes.dropped("a", reason)
            assert nodes.nodes["a"].dead == frozenset()

    asyncio.run(scenario())


def test_node_without_keys_does_not_listen() -> None:
    async def scenario() -> None:
        async with stopped_nodes() as nodes:
            nodes.start("a", Keyring())
            await until(lambda: not nodes.nodes["a"]._configured.is_set())
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
                sender.bind((ADDRESSES["a"], nodes.port))

    asyncio.run(scenario())


def test_port_in_use_is_retried(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gossip, "RETRY_INTERVAL_S", 0.05)

    async def scenario() -> None:
        async with stopped_nodes() as nodes:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as holder:
                holder.bind((ADDRESSES["a"], nodes.port))
                for name in NAMES:
                    nodes.start(name)
                await until(lambda: f"gossip cannot use {ADDRESSES['a']}" in caplog.text)
            await nodes.wait_handshakes()
            await nodes.stop("b")
            await nodes.until("a", lambda: nodes.nodes["a"].dead == {"b"})

    asyncio.run(scenario())


def test_failed_run_restarts_with_the_last_configuration(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with stopped_nodes() as nodes:
            nodes.start("a")
            with monkeypatch.context() as broken:
                broken.setattr(asyncio.get_running_loop(), "create_datagram_endpoint", None)
                nodes.nodes["b"].configure(configuration("b"))
                with pytest.raises(TypeError):
                    await nodes.nodes["b"].run()
            nodes.running["b"] = asyncio.create_task(nodes.nodes["b"].run())
            await nodes.wait_handshakes()

    asyncio.run(scenario())
