"""Connection activity, read from the real kernel."""

import asyncio
import os
import socket
import time
from pathlib import Path

import pytest

from orchestrator.network import sock_diag
from orchestrator.network.balancing.connections import NamespaceConnections
from orchestrator.network.balancing.connections_rules import SocketState, TcpSocket, has_responded, is_idle
from orchestrator.network.sock_diag import read_sockets

TICK_S = 0.02
"""Longer than any kernel's timer tick."""
pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root may enter a network namespace")


def seen_by_server(port: int) -> TcpSocket:
    sockets = read_sockets(Path("/proc/self/ns/net"))
    (found,) = [each for each in sockets if each.local_port == port and each.state is SocketState.ESTABLISHED]
    return found


@pytest.mark.integration
@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_request_is_in_flight_until_the_response_is_sent(family: socket.AddressFamily) -> None:
    with socket.create_server(("", 0), family=family, dualstack_ipv6=family is socket.AF_INET6) as listener:
        port = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)) as client, listener.accept()[0] as server:
            client.sendall(b"request")
            activity = seen_by_server(port).activity
            assert activity is not None
            assert activity.has_pending_data
            server.recv(10)
            time.sleep(TICK_S)
            activity = seen_by_server(port).activity
            assert activity is not None
            assert not activity.has_pending_data
            assert has_responded(activity) is False
            server.sendall(b"answer")
            client.recv(10)
            activity = seen_by_server(port).activity
            assert activity is not None
            assert has_responded(activity)
            assert is_idle(activity, 0.0)
            assert not is_idle(activity, 60.0)


@pytest.mark.integration
def test_calling_thread_stays_in_its_namespace() -> None:
    before = os.readlink("/proc/thread-self/ns/net")
    read_sockets(Path("/proc/self/ns/net"))
    assert os.readlink("/proc/thread-self/ns/net") == before


def test_exited_process_has_no_sockets() -> None:
    with pytest.raises(FileNotFoundError):
        read_sockets(Path("/proc/0/ns/net"))
    assert asyncio.run(NamespaceConnections(Path("/nowhere")).count_in_flight(7, 1.0)) == 0


@pytest.mark.integration
def test_without_sock_diag_every_open_connection_counts(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A kernel without the module responds as it does for an unsupported protocol."""
    monkeypatch.setattr(sock_diag, "IPPROTO_TCP", 253)
    with socket.create_server(("", 0)) as listener:
        port = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)), listener.accept()[0]:
            sockets = NamespaceConnections()._read_with_activity(os.getpid())
    assert {each.state for each in sockets if each.local_port == port} == {SocketState.LISTEN, SocketState.ESTABLISHED}
    assert "this kernel lacks CONFIG_INET_TCP_DIAG" in caplog.text


@pytest.mark.integration
def test_a_quick_client_with_a_slow_request_is_not_idle() -> None:
    """As with `ab -k`, the next request arrives within a tick of the response, which has two packets here."""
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
            activity = seen_by_server(port).activity
            assert activity is not None
            assert not is_idle(activity, activity.last_data_sent / 2)


@pytest.mark.integration
@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_readiness_does_not_read_the_slow_tables(family: socket.AddressFamily, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(NamespaceConnections, "_read_table")
    connections = NamespaceConnections()
    with socket.create_server(("", 0), family=family, dualstack_ipv6=family is socket.AF_INET6) as listener:
        port = listener.getsockname()[1]
        assert asyncio.run(connections.is_listening(os.getpid(), port))
        with socket.create_connection(("127.0.0.1", port)):
            states = {each.state for each in sock_diag.read_listeners(Path("/proc/self/ns/net"))}
    assert states == {SocketState.LISTEN}
    assert port not in asyncio.run(connections.listening(os.getpid()))
