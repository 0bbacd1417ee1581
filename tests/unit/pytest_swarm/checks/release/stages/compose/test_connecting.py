"""The engines on which the Compose backend may start a stack."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from pytest_swarm.checks.release.stages.compose import engine
from pytest_swarm.runtime.errors import ExpectedError


def test_a_remote_engine_is_used_unless_it_is_in_a_swarm(monkeypatch: pytest.MonkeyPatch) -> None:
    swarm = {"LocalNodeState": "inactive"}
    client = MagicMock(info=lambda: {"Swarm": swarm})
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:2375")
    monkeypatch.setattr(engine, "open_client", lambda endpoint: client)
    with engine.connected() as connected:
        assert connected.client is client

    swarm["LocalNodeState"] = "active"

    with pytest.raises(ExpectedError, match="DOCKER_HOST is a node of a remote swarm"), engine.connected():
        pass
