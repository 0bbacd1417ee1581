"""Whatever the engine answers, no command ends in a traceback."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cli import main
from pytest_swarm.cluster import cleanup, preflight
from tests.unit.pytest_swarm.fake_engine import DOCKER, FULL, PODMAN, FakeEngine, engine_at

BROKEN = "the connection to the Docker Engine broke: Remote end closed connection without response; see whether it runs"


@pytest.fixture
def engine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeEngine]:
    (tmp_path / "compose.yml").write_text("services: {web: {image: shop:1, ports: ['80:80']}}")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    with engine_at(tmp_path / "docker.sock") as engine:
        monkeypatch.setenv("DOCKER_HOST", engine.url)
        yield engine


def rollout(words: str) -> Callable[[], int]:
    return lambda: main.main(words.split())


@pytest.mark.parametrize(
    ("version", "answer", "reason"),
    [
        (DOCKER, (500, {"message": FULL}), f"{FULL}; free some disk space"),
        (DOCKER, None, BROKEN),
        (PODMAN, (404, {"message": "Not Found"}), "the nodes of a cluster cannot run there: install Docker Engine"),
    ],
    ids=["full", "gone", "podman"],
)
@pytest.mark.parametrize(
    "command",
    [
        rollout("check compose.yml --update web=shop:2"),
        rollout("advise compose.yml --update web=shop:2"),
        rollout("cluster create"),
        rollout("cluster ls"),
        rollout("cluster env swarm"),
        rollout("cluster load swarm shop:1"),
        rollout("cluster rm swarm"),
        rollout("cluster prune"),
        rollout("clean"),
        lambda: cleanup.main([]),
        preflight.main,
    ],
    ids=["check", "advise", "create", "ls", "env", "load", "rm", "prune", "clean", "cleanup", "images"],
)
def test_an_engine_in_trouble_is_one_sentence(
    engine: FakeEngine,
    capfd: pytest.CaptureFixture[str],
    command: Callable[[], int],
    version: dict[str, Any],
    answer: Any,
    reason: str,
) -> None:
    engine.answers = {"GET /version": version, ".*": answer}

    assert command() == 1

    *steps, sentence = capfd.readouterr().err.splitlines()
    assert reason in sentence
    assert all(step.startswith("swarm: ") for step in steps), steps
