"""How an orchestrator publishes ports, by the kernel and by the session's baseline."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from pytest_swarm.cluster import engines
from pytest_swarm.cluster.engines import engine_on
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.session import baseline_store
from pytest_swarm.session.comparison import match_baseline


@pytest.mark.parametrize(
    ("name", "has_ipvs", "has_stand_in"),
    [("docker", True, False), ("docker", False, True), ("orchestrator", False, False)],
)
def test_only_docker_without_ipvs_gets_the_stand_in(monkeypatch, name, has_ipvs, has_stand_in) -> None:
    monkeypatch.setattr(engines, "has_ipvs", lambda host, image: has_ipvs)

    engine = engine_on(name, None, "node:1")

    assert engine.publish_mode() == "ingress"
    assert engine.has_stand_in == has_stand_in == ("instead of IPVS" in engine.title_on("26.1.5"))


def mode_for_baseline(storage: Path, *, has_stand_in: bool) -> str:
    session = SimpleNamespace(options=SimpleNamespace(storage=storage, compare="main"), dialect=KEYWORDS)
    engine = engines.DockerSwarm(has_stand_in=has_stand_in)
    match_baseline(session, engine)
    assert (engine.header_note() is None) == (engine.publish_mode() == "ingress")
    return engine.publish_mode()


@pytest.mark.parametrize(
    ("saved_on", "has_stand_in", "mode"),
    [("docker", True, "host"), ("docker", False, "ingress"), ("orchestrator", True, "ingress")],
)
def test_an_earlier_baseline_is_compared_as_it_was_measured(tmp_path, saved_on, has_stand_in, mode) -> None:
    (tmp_path / "main.json").write_text(json.dumps({"format": 2, "engines": [saved_on], "runs": {}}))

    assert mode_for_baseline(tmp_path, has_stand_in=has_stand_in) == mode


@pytest.mark.parametrize(("follows_earlier", "mode"), [(False, "ingress"), (True, "host")])
def test_a_new_baseline_uses_the_mesh_unless_it_was_compared_with_an_earlier_one(tmp_path, follows_earlier, mode):
    baseline_store.save(tmp_path, "main", ["docker"], {}, needs_ipvs_for_mesh=follows_earlier)

    assert mode_for_baseline(tmp_path, has_stand_in=True) == mode
