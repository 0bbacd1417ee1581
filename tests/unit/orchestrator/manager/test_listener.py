"""The management port closes all its connections, and silent clients block no others."""

import asyncio
import contextlib
import gc
import socket
import ssl
import warnings

import pytest

from orchestrator import clock
from orchestrator.manager.listener import CONCURRENT_HANDSHAKES_MAX, HANDSHAKE_TIMEOUT_S, Listener
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.node import NodeRole
from orchestrator.pki import authority

pytestmark = pytest.mark.integration

STEPS = range(8)
"""Event loop iterations between connecting and closing: from before the accept to during the handshake."""


@pytest.mark.parametrize("steps", STEPS)
def test_a_connection_that_arrives_during_close_is_closed(steps: int) -> None:
    cluster = authority.bootstrap_cluster("c", ClusterSpec(), clock.now())
    context = authority.server_context(authority.issue(cluster, "node-1", NodeRole.MANAGER, clock.now()))

    async def scenario() -> None:
        listener = Listener(asyncio.Protocol, lambda: context, is_member_address=lambda _: True)
        listener.start("127.0.0.1", 0)
        client = socket.create_connection(("127.0.0.1", listener.port))
        client.settimeout(5.0)
        for _ in range(steps):
            await asyncio.sleep(0)
        await listener.close()
        with client, contextlib.suppress(ConnectionResetError):
            assert client.recv(1) == b""

    with warnings.catch_warnings(record=True) as unclosed:
        warnings.simplefilter("always", ResourceWarning)
        asyncio.run(scenario())
        gc.collect()
    assert [str(each.message) for each in unclosed if each.category is ResourceWarning] == []


def test_stalled_handshakes_do_not_block_other_clients_for_long() -> None:
    cluster = authority.bootstrap_cluster("c", ClusterSpec(), clock.now())
    own = authority.issue(cluster, "node-1", NodeRole.MANAGER, clock.now())
    context = authority.server_context(own)

    async def scenario() -> None:
        listener = Listener(asyncio.Protocol, lambda: context, is_member_address=lambda _: True)
        listener.start("127.0.0.1", 0)
        silent = [socket.create_connection(("127.0.0.1", listener.port)) for _ in range(2 * CONCURRENT_HANDSHAKES_MAX)]
        while len(listener._handshakes) < len(silent):
            await asyncio.sleep(0)
        began = clock.monotonic()
        tls: ssl.SSLContext = authority.client_context(own)
        _, writer = await asyncio.open_connection("127.0.0.1", listener.port, ssl=tls)
        assert clock.monotonic() - began < HANDSHAKE_TIMEOUT_S - 1.0
        writer.close()
        await listener.close()
        for each in silent:
            each.close()

    asyncio.run(scenario())
