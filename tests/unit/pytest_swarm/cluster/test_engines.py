"""Docker's routing mesh needs IPVS in the kernel of the engine's machine."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.cluster import engines
from pytest_swarm.cluster.engines import engine_on


@pytest.mark.parametrize(
    ("name", "has_ipvs", "mode"),
    [("docker", True, "ingress"), ("docker", False, "host"), ("orchestrator", False, "ingress")],
)
def test_the_mesh_is_used_where_it_works(monkeypatch: pytest.MonkeyPatch, name: str, has_ipvs: bool, mode: str) -> None:
    monkeypatch.setattr(engines, "has_ipvs", lambda host, image: has_ipvs)
    host: Any = None

    engine = engine_on(name, host, "node:1")

    assert engine.publish_mode() == mode
    assert (engine.header_note() is None) == (mode == "ingress")
