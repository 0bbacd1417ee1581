"""An engine that does not share this machine's file system is detected at once, by its response to a bind mount."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any, cast

import docker
import pytest
from docker.errors import APIError, ImageNotFound

from pytest_swarm.cluster.preflight import require_shared_files
from pytest_swarm.host.engine_client import DockerUnavailable


class Engine:
    """Sees only the paths below some folders, and responds as Docker does."""

    def __init__(self, *seen: Path) -> None:
        self._seen = seen
        self.api = self

    def create_host_config(self, mounts: list[dict[str, Any]]) -> Path:
        return Path(mounts[0]["Source"])

    def create_container(self, image: str, command: list[str], *, host_config: Path, labels: object) -> None:
        assert host_config.is_dir()
        if not any(host_config.is_relative_to(folder) for folder in self._seen):
            text = f'invalid mount config for type "bind": bind source path does not exist: {host_config}'
            raise APIError("400 Client Error", explanation=text)
        raise ImageNotFound("404 Client Error", explanation=f"No such image: {image}")


@pytest.fixture(autouse=True)
def folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "tmp").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "tmp"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def check(engine: Engine, *more: Path) -> None:
    require_shared_files(cast(docker.DockerClient, engine), more)


def test_an_engine_that_sees_all_folders_is_accepted(tmp_path: Path) -> None:
    check(Engine(tmp_path), tmp_path / "report")

    assert [path for path in tmp_path.rglob("*") if "swarm-" in path.name and path.is_dir()] == [
        tmp_path / "cache" / "pytest-swarm-rollout"
    ], "nothing is left"


@pytest.mark.parametrize(("missing", "seen"), [("tmp", ()), ("cache", ("tmp",)), ("report", ("tmp", "cache"))])
def test_the_folder_that_it_does_not_see_is_named(tmp_path: Path, missing: str, seen: tuple[str, ...]) -> None:
    with pytest.raises(DockerUnavailable) as refused:
        check(Engine(*(tmp_path / name for name in seen)), tmp_path / "report")

    assert str(refused.value).startswith(f"the Docker Engine does not see the files in {tmp_path / missing}")
    assert "\n" not in str(refused.value)
