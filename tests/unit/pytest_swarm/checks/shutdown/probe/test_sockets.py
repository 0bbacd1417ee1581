"""The lookup of sockets in this machine's kernel."""

import contextlib
import socket

import pytest

from pytest_swarm.checks.shutdown.probe.sockets import SocketLookup

pytestmark = pytest.mark.integration

EXPERIMENTAL_PROTOCOL = 253


def test_a_kernel_without_socket_diagnostics_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, contextlib.closing(SocketLookup()) as sockets:
        port = server.getsockname()[1]
        assert sockets.count_listeners(port) == 1
        # No module describes this protocol, so the kernel responds as it does for TCP without tcp_diag.
        monkeypatch.setattr(socket, "IPPROTO_TCP", EXPERIMENTAL_PROTOCOL)

        with pytest.raises(OSError, match="lacks CONFIG_INET_DIAG"):
            sockets.count_listeners(port)
