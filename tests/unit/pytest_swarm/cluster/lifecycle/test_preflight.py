"""The preflight check of an engine before the first boot, with a fake engine that passes or fails it."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import docker
import pytest
from docker.errors import APIError

from pytest_swarm.cluster.images.node import ImageError
from pytest_swarm.cluster.lifecycle import preflight
from pytest_swarm.cluster.lifecycle.preflight import check_capabilities, main
from pytest_swarm.runtime.host.engine_client import DockerUnavailable


class Trial:
    """A container that ends with a status and a log."""

    def __init__(self, status: int, log: bytes) -> None:
        self._status = status
        self._log = log
        self.removed = False

    def start(self) -> None:
        pass

    def wait(self, timeout: float) -> dict[str, int]:
        return {"StatusCode": self._status}

    def logs(self, stderr: bool) -> bytes:
        return self._log

    def remove(self, force: bool, v: bool) -> None:
        self.removed = True


class Engine:
    """Runs every trial alike; `error` is raised instead of creating a container."""

    def __init__(
        self, status: int = 0, log: bytes = b'{"errors": [], "notes": []}', error: Exception | None = None
    ) -> None:
        self.trials: list[Trial] = []
        self.containers = self
        self.api = Mock()
        self.kernel = "6.12"
        self._outcome = (status, log)
        self._error = error

    def info(self) -> dict[str, str]:
        return {"ID": "engine", "ServerVersion": "20.10.24", "KernelVersion": self.kernel}

    def version(self) -> dict[str, str]:
        return {"Version": "20.10.24"}

    def create(self, image: str, **options: object) -> Trial:
        if self._error is not None:
            raise self._error
        self.trials.append(Trial(*self._outcome))
        return self.trials[-1]

    def check(self, *engines: str) -> list[str]:
        return check_capabilities(cast(docker.DockerClient, self), "node:1", engines)


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))


def test_an_engine_that_passed_is_not_probed_again() -> None:
    engine = Engine()

    engine.check()
    engine.check()

    assert [trial.removed for trial in engine.trials] == [True]


def test_another_orchestrator_or_kernel_is_probed_again() -> None:
    engine = Engine()

    engine.check("docker")
    engine.check("orchestrator")
    engine.kernel = "6.18"
    engine.check("orchestrator")

    assert len(engine.trials) == 3


def test_notes_are_repeated_from_the_cache() -> None:
    engine = Engine(log=b'{"errors": [], "notes": ["no numgen", "no fib"]}')

    assert engine.check() == engine.check() == ["no numgen", "no fib"]
    assert len(engine.trials) == 1


def test_a_missing_feature_is_named_every_time() -> None:
    engine = Engine(log=b'{"errors": ["the kernel lacks vxlan"], "notes": []}')

    for _ in range(2):
        with pytest.raises(DockerUnavailable, match=r"cannot run a cluster: the kernel lacks vxlan$"):
            engine.check()


def test_a_failed_probe_is_quoted_and_not_cached() -> None:
    engine = Engine(status=1, log=b"noise\nmount: /sys: permission denied.\n")

    for _ in range(2):
        with pytest.raises(DockerUnavailable, match=r"^Docker refuses what .*: mount: /sys: permission denied\.$"):
            engine.check()

    assert [trial.removed for trial in engine.trials] == [True, True]


def test_a_probe_that_fails_without_output_reports_its_status() -> None:
    with pytest.raises(DockerUnavailable, match=r"status 126$"):
        Engine(status=126, log=b"").check()


def test_a_refusal_by_the_engine_is_one_line() -> None:
    error = APIError("500 Server Error", explanation="OCI runtime create failed:\napply caps: operation not permitted")

    with pytest.raises(DockerUnavailable, match=r": OCI runtime create failed: apply caps: operation not permitted$"):
        Engine(error=error).check()


@pytest.mark.parametrize("error", [DockerUnavailable("no engine"), ImageError("no image")])
def test_the_command_prints_one_line(
    error: Exception, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail() -> Any:
        raise error

    monkeypatch.setattr(preflight, "connect_host", fail)

    assert main() == 1
    assert capsys.readouterr().err == f"{error}\n"
