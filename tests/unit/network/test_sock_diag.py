"""What the kernel tells of connections, asked for real."""

import asyncio
import os
import socket
import time
from pathlib import Path

import pytest

from orchestrator.network import sock_diag
from orchestrator.network.balancing.connections import NamespaceConnections
from orchestrator.network.balancing.connections_rules import SocketState, TcpSocket, is_answered, is_idle
from orchestrator.network.sock_diag import read_sockets

TICK_S = 0.02
"""Longer than any kernel's."""
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root may enter a network namespace")


def seen_by_server(port: int) -> TcpSocket:
    sockets = read_sockets(Path("/proc/self/ns/net"))
    (found,) = [each for each in sockets if each.local_port == port and each.state is SocketState.ESTABLISHED]
    return found


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_a_request_is_in_hand_until_it_is_answered(family: socket.AddressFamily) -> None:
    with socket.create_server(("", 0), family=family, dualstack_ipv6=family is socket.AF_INET6) as listener:
        port = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)) as client, listener.accept()[0] as server:
            client.sendall(b"request")
            exchange = seen_by_server(port).exchange
            assert exchange is not None
            assert exchange.is_under_way
            server.recv(10)
            time.sleep(TICK_S)
            exchange = seen_by_server(port).exchange
            assert exchange is not None
            assert not exchange.is_under_way
            assert is_answered(exchange) is False
            server.sendall(b"answer")
            client.recv(10)
            exchange = seen_by_server(port).exchange
            assert exchange is not None
            assert is_answered(exchange)
            assert is_idle(exchange, 0.0)
            assert not is_idle(exchange, 60.0)


def test_the_thread_that_asks_stays_where_it_is() -> None:
    before = os.readlink("/proc/thread-self/ns/net")
    read_sockets(Path("/proc/self/ns/net"))
    assert os.readlink("/proc/thread-self/ns/net") == before


def test_a_process_that_ended_has_none() -> None:
    with pytest.raises(FileNotFoundError):
        read_sockets(Path("/proc/0/ns/net"))
    assert asyncio.run(NamespaceConnections(Path("/nowhere")).open_count(7, 1.0)) == 0


def test_without_the_kernel_s_list_every_open_connection_counts(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The kernel then answers as it does for a protocol that it never lists."""
    monkeypatch.setattr(sock_diag, "IPPROTO_TCP", 253)
    with socket.create_server(("", 0)) as listener:
        port = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)), listener.accept()[0]:
            sockets = NamespaceConnections()._read_exchanges(os.getpid())
    assert {each.state for each in sockets if each.local_port == port} == {SocketState.LISTEN, SocketState.ESTABLISHED}
    assert "this kernel lacks CONFIG_INET_TCP_DIAG" in caplog.text


def test_a_quick_client_with_a_slow_request_is_not_idle() -> None:
    """As `ab -k`: the next request comes within a tick after the answer, which has two packets here."""
    with socket.create_server(("", 0)) as listener:
        port = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)) as client, listener.accept()[0] as server:
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for _ in range(20):
                client.sendall(b"request")
                server.recv(10)
                server.sendall(b"ans")
                server.sendall(b"wer")
                assert client.recv(6, socket.MSG_WAITALL) == b"answer"
            client.sendall(b"request")
            server.recv(10)
            time.sleep(5 * TICK_S)
            exchange = seen_by_server(port).exchange
            assert exchange is not None
            assert not is_idle(exchange, exchange.sent / 2)


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_readiness_does_not_read_the_slow_tables(family: socket.AddressFamily, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(NamespaceConnections, "_read_table")
    connections = NamespaceConnections()
    with socket.create_server(("", 0), family=family, dualstack_ipv6=family is socket.AF_INET6) as listener:
        port = listener.getsockname()[1]
        assert asyncio.run(connections.accepts(os.getpid(), port))
        with socket.create_connection(("127.0.0.1", port)):
            states = {each.state for each in sock_diag.read_listeners(Path("/proc/self/ns/net"))}
    assert states == {SocketState.LISTEN}
    assert port not in asyncio.run(connections.listening(os.getpid()))
