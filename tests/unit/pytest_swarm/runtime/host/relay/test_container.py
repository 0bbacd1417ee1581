"""Connections through a relay behave like direct ones."""

from __future__ import annotations

import contextlib
import random
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.runtime.host.relay.container import Relay, RelayFailed
from pytest_swarm.runtime.host.relay.listeners import Listeners
from pytest_swarm.runtime.host.relay.multiplexer import WINDOW_BYTES
from tests.unit.pytest_swarm.local_relay import Host, listening

pytestmark = [pytest.mark.integration, pytest.mark.timeout(60)]


@pytest.fixture(scope="module")
def relay() -> Iterator[Relay]:
    host: Any = Host()
    with contextlib.closing(Relay(host, "node:1")) as relay:
        yield relay


@contextlib.contextmanager
def connected(relay: Relay) -> Iterator[tuple[socket.socket, socket.socket]]:
    with (
        listening() as listener,
        relay.connect(("tcp", *listener.getsockname())) as client,
        listener.accept()[0] as server,
    ):
        yield client, server


def read_all(connection: socket.socket) -> bytes:
    with connection.makefile("rb") as stream:
        return stream.read()


def send_all(connection: socket.socket, data: bytes) -> None:
    connection.sendall(data)
    connection.shutdown(socket.SHUT_WR)


def test_both_directions_carry_more_than_a_window_and_end_separately(relay: Relay) -> None:
    data = random.Random(1).randbytes(3 * WINDOW_BYTES + 1)

    with connected(relay) as (client, server), ThreadPoolExecutor(1) as pool:
        pool.submit(send_all, client, data)
        assert read_all(server) == data
        pool.submit(send_all, server, data[::-1])
        assert read_all(client) == data[::-1]


def test_an_unread_connection_holds_back_only_its_own_sender(relay: Relay) -> None:
    with connected(relay) as (_, server):
        server.settimeout(0.2)
        with pytest.raises(TimeoutError):
            server.sendall(bytes(64 * WINDOW_BYTES))

        assert float(relay.read(("time",))) > 0


def test_a_server_learns_that_its_client_has_left(relay: Relay) -> None:
    with connected(relay) as (client, server):
        client.close()

        with pytest.raises(ConnectionError):
            server.sendall(bytes(64 * WINDOW_BYTES))


def test_a_missing_socket_closes_the_connection(relay: Relay, tmp_path: Path) -> None:
    with relay.connect(("unix", str(tmp_path / "none.sock"))) as client:
        assert read_all(client) == b""


def test_a_refused_port_resets_a_tcp_client(relay: Relay) -> None:
    with socket.socket() as closed, contextlib.closing(Listeners(relay.carry)) as listeners:
        closed.bind(("127.0.0.1", 0))
        port = listeners.serve_port(*closed.getsockname())

        with pytest.raises(ConnectionResetError), socket.create_connection(("127.0.0.1", port), 10) as client:
            client.recv(1)


def test_a_relay_that_does_not_start_is_one_line() -> None:
    host: Any = Host("raise SystemExit\n")

    with pytest.raises(RelayFailed, match=r"the container that relays the connections failed: .*; check"):
        Relay(host, "node:1")
