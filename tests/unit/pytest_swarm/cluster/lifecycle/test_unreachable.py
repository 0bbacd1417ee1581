"""A test's own request to a node fails at once where it cannot work. All addresses here are loopback ones."""

from __future__ import annotations

import socket
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.cluster.lifecycle import unreachable
from pytest_swarm.cluster.lifecycle.unreachable import NodeUnreachable, guard_addresses
from tests.unit.pytest_swarm.local_relay import listening

pytestmark = pytest.mark.integration

NETWORK: Any = SimpleNamespace(attrs={"IPAM": {"Config": [{"Gateway": "127.0.0.1"}]}})
NODE: Any = SimpleNamespace(name="n2", address="127.0.0.1")


def test_on_the_engine_s_machine_nothing_is_refused() -> None:
    with listening() as server, guard_addresses(NETWORK, [NODE]):
        socket.create_connection(server.getsockname(), 10).close()


def test_elsewhere_the_error_names_the_alternative(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unreachable, "is_attached", lambda network: False)

    with listening() as server:
        with guard_addresses(NETWORK, [NODE]), pytest.raises(NodeUnreachable, match=r"node\('n2'\)\.forward\(\d+\)"):
            socket.create_connection(server.getsockname(), 10)

        socket.create_connection(server.getsockname(), 10).close()
