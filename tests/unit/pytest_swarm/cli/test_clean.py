"""`swarm-rollout clean`: what it may remove, and how much space that frees."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError
from requests import ReadTimeout

from pytest_swarm.cli import main
from pytest_swarm.cli.clean import Image, removable
from pytest_swarm.cluster.images.unpacked import VOLUME_KIND
from pytest_swarm.cluster.lifecycle import cleanup
from pytest_swarm.cluster.lifecycle.cleanup import RunResources
from pytest_swarm.runtime.host import entry_point
from pytest_swarm.runtime.host.ownership import LABEL, Owner, OwnerState

DEBIAN = Image("sha256:debian", ("debian:trixie-slim",), ("a",), 80, is_ours=False)
BASE = Image("sha256:base", ("swarm-rollout-base:1",), ("a", "b"), 400, is_ours=True)
PARTS = Image("sha256:parts", ("swarm-rollout-dependencies:1",), ("a", "b", "c"), 460, is_ours=True)
NODE = Image("sha256:node", ("swarm-rollout-node:1",), ("a", "b", "c", "d"), 464, is_ours=True)


def test_each_image_frees_only_its_unshared_layers() -> None:
    assert removable([DEBIAN, BASE, PARTS, NODE]) == [(NODE, 4), (PARTS, 60), (BASE, 320)]
    assert removable([BASE, PARTS]) == [(PARTS, 60), (BASE, 400)]


def test_the_base_of_a_used_image_stays() -> None:
    used = dataclasses.replace(PARTS, is_used=True)

    assert removable([DEBIAN, BASE, used, NODE]) == [(NODE, 4)]


def test_our_image_stays_if_another_is_built_on_it() -> None:
    theirs = Image("sha256:shop", ("shop:1",), ("a", "b", "x"), 500, is_ours=False)

    assert removable([BASE, PARTS, theirs]) == [(PARTS, 60)]


class Engine:
    """Has two of our images, one of them in use, and one that a user has built on the first; and two volumes."""

    def __init__(self) -> None:
        self.api = self
        self.removed: list[str] = []

    def close(self) -> None: ...

    def containers(self, **_: object) -> list[dict[str, Any]]:
        return [{"ImageID": "sha256:used"}]

    def images(self) -> list[dict[str, Any]]:
        ids = ("free", "used", "theirs", "other")
        return [{"Id": f"sha256:{name}", "Labels": None if name == "other" else {LABEL: "node-image"}} for name in ids]

    def inspect_image(self, image: str) -> dict[str, Any]:
        name = image.removeprefix("sha256:")
        tag = f"shop:{name}" if name in ("theirs", "other") else f"swarm-rollout-node:{name}"
        return {"RepoTags": [tag], "RootFS": {"Layers": [name]}, "Size": 467_000_000}

    def remove_image(self, name: str) -> None:
        self.removed.append(name)

    def volumes(self, **_: object) -> dict[str, Any]:
        return {"Volumes": None}

    def df(self) -> dict[str, Any]:
        ours = {"Name": "images", "Labels": {LABEL: VOLUME_KIND}, "UsageData": {"Size": 33_000_000}}
        return {"Volumes": [ours, {"Name": "theirs", "Labels": None}]}

    def remove_volume(self, name: str) -> None:
        self.removed.append(name)


@pytest.fixture
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A temporary cache, with a folder, a file, the build lock, and folders of a run and of clones."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    cache = tmp_path / "pytest-swarm-rollout"
    for folder in ("locust-1", "swarm-0badcafe", "environment-1"):
        (cache / folder).mkdir(parents=True)
    (cache / "locust-1" / "locust.py").write_bytes(bytes(100_000))
    (cache / "saved-image-1.tar").write_bytes(bytes(200_000))
    (cache / "build.lock").touch()
    return cache


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> Engine:
    engine = Engine()
    monkeypatch.setattr(entry_point, "connect_host", lambda: engine)
    monkeypatch.setattr(cleanup, "find_run_resources", lambda host: [])
    return engine


def names(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir())


def test_images_and_cache_are_removed_and_their_size_is_printed(
    engine: Engine, cache: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.main(["clean"]) == 0

    assert engine.removed == ["swarm-rollout-node:free", "images"]
    assert names(cache) == ["build.lock", "environment-1", "swarm-0badcafe"]
    printed = capsys.readouterr().out.splitlines()
    assert printed[1] == "image swarm-rollout-node:free: 467.0 MB"
    assert printed[-1] == "500.3 MB of images and cache were removed"


def test_a_named_run_is_all_that_is_removed(engine: Engine, cache: Path) -> None:
    before = names(cache)

    assert main.main(["clean", "0badcafe"]) == 0

    assert (engine.removed, names(cache)) == ([], before)


def test_a_dry_run_removes_nothing(engine: Engine, cache: Path, capsys: pytest.CaptureFixture[str]) -> None:
    before = names(cache)

    assert main.main(["clean", "--dry-run"]) == 0

    assert (engine.removed, names(cache)) == ([], before)
    assert capsys.readouterr().out.endswith("500.3 MB of images and cache would be removed\n")


def test_the_images_and_files_of_an_active_run_stay(
    engine: Engine, cache: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    alive = RunResources(Owner.current(), OwnerState.ALIVE)
    monkeypatch.setattr(cleanup, "find_run_resources", lambda host: [alive])
    before = names(cache)

    assert main.main(["clean"]) == 0

    assert (engine.removed, names(cache)) == ([], before)
    assert capsys.readouterr().err == (
        f"the images and the cache were kept: process {alive.owner.process_id} uses them\n"
    )


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (APIError("error", response=SimpleNamespace(status_code=409), explanation="it is in use"), "it is in use"),
        (ReadTimeout("Read timed out."), "Read timed out."),
    ],
)
@pytest.mark.usefixtures("cache")
def test_an_image_that_the_engine_keeps_is_named(
    engine: Engine, error: Exception, reason: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(name: str) -> None:
        raise error

    monkeypatch.setattr(engine, "remove_image", refuse)

    assert main.main(["clean"]) == 0

    printed = capsys.readouterr()
    assert printed.err == f"image swarm-rollout-node:free was not removed: {reason}\n"
    assert "image swarm-rollout-node" not in printed.out
