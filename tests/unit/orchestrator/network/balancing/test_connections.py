"""Reading the socket tables from files, including those of exited processes."""

import asyncio
import os
import socket
from pathlib import Path

import pytest

from orchestrator.network.balancing.connections import NamespaceConnections

HEADER = "  sl  local_address rem_address   st\n"
LISTEN_80 = "   0: 00000000:0050 00000000:0000 0A 0\n"
ESTABLISHED_80 = "   1: 0B01000A:0050 0201000A:C9F8 01 0\n"


def write(proc: Path, text: str) -> None:
    folder = proc / "7" / "net"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "tcp").write_text(HEADER + text)


@pytest.mark.integration
def test_own_process_is_read_from_the_kernel() -> None:
    connections = NamespaceConnections()
    with socket.create_server(("", 0)) as listener:
        port = listener.getsockname()[1]
        assert asyncio.run(connections.is_listening(os.getpid(), port))
    assert not asyncio.run(connections.is_listening(os.getpid(), port))


def test_exited_process_has_no_connections(tmp_path: Path) -> None:
    connections = NamespaceConnections(tmp_path)
    assert not asyncio.run(connections.is_listening(7, 80))
    assert asyncio.run(connections.count_in_flight(7)) == 0


def test_missing_ipv6_table_is_tolerated(tmp_path: Path) -> None:
    write(tmp_path, LISTEN_80)
    assert asyncio.run(NamespaceConnections(tmp_path).is_listening(7, 80))


def test_connections_count_after_the_listener_closes(tmp_path: Path) -> None:
    connections = NamespaceConnections(tmp_path)
    write(tmp_path, LISTEN_80 + ESTABLISHED_80)
    assert asyncio.run(connections.count_in_flight(7)) == 1
    write(tmp_path, ESTABLISHED_80)
    assert asyncio.run(connections.count_in_flight(7)) == 1


def test_other_errors_are_raised(tmp_path: Path) -> None:
    (tmp_path / "7" / "net" / "tcp").mkdir(parents=True)
    with pytest.raises(IsADirectoryError):
        asyncio.run(NamespaceConnections(tmp_path).is_listening(7, 80))
