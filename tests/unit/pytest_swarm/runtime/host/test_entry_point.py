"""No engine response makes a command end in a traceback."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cli import main
from pytest_swarm.cluster.lifecycle import preflight
from pytest_swarm.runtime.host.entry_point import USAGE, UsageError, run_command
from pytest_swarm.runtime.messages import Dialect, Message
from pytest_swarm.runtime.progress import Progress
from tests.unit.pytest_swarm.fake_engine import DOCKER, FULL, PODMAN, FakeEngine, engine_at

BROKEN = (
    "the connection to the Docker Engine broke: Remote end closed connection without response; check that it is running"
)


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


@pytest.mark.integration
@pytest.mark.parametrize(
    ("version", "response", "reason"),
    [
        (DOCKER, (500, {"message": FULL}), f"{FULL}; free some disk space"),
        (DOCKER, None, BROKEN),
        (PODMAN, (404, {"message": "Not Found"}), "which cannot run cluster nodes: install Docker Engine"),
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
        preflight.main,
    ],
    ids=["check", "advise", "create", "ls", "env", "load", "rm", "prune", "clean", "images"],
)
def test_an_engine_error_is_one_line(
    engine: FakeEngine,
    capfd: pytest.CaptureFixture[str],
    command: Callable[[], int],
    version: dict[str, Any],
    response: Any,
    reason: str,
) -> None:
    engine.responses = {"GET /version": version, ".*": response}

    assert command() == 1

    *steps, message = capfd.readouterr().err.splitlines()
    assert reason in message
    assert all(step.startswith("swarm: ") for step in steps), steps


def test_settings_are_spelled_in_the_commands_dialect(capsys: pytest.CaptureFixture[str]) -> None:
    class Flags(Dialect):
        def name(self, setting: str) -> str:
            return f"--{setting}"

    def run() -> int:
        raise ExceptionGroup("two", [UsageError(Message("{name.rate} is too high")), UsageError("no URL")])

    def run_one() -> int:
        raise UsageError(Message("{name.rate} is too high"))

    assert run_command(run, Progress(None), dialect=Flags()) == 1
    assert run_command(run_one, Progress(None), dialect=Flags()) == USAGE
    assert run_command(run_one, Progress(None)) == USAGE
    assert capsys.readouterr().err == "--rate is too high; no URL\n--rate is too high\nrate is too high\n"
