"""Which images are unpacked when. The engines and containers are fakes."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError, NotFound

from pytest_swarm.cluster.images import unpacked as module
from pytest_swarm.cluster.images.services import Archive, Found
from pytest_swarm.cluster.images.unpacked import Unpacked, unpack
from pytest_swarm.runtime.host.ownership import DIRECTORY_LABEL
from pytest_swarm.runtime.progress import Progress


class Host:
    """The engine of this machine, with its volumes."""

    def __init__(self) -> None:
        self.api = self
        self.labels: dict[str, dict[str, str]] = {}
        self.used: set[str] = set()

    def volumes(self, filters: object) -> dict[str, Any]:
        return {"Volumes": [{"Name": name, "Labels": labels} for name, labels in self.labels.items()] or None}

    def create_volume(self, name: str, labels: dict[str, str]) -> None:
        self.labels[name] = labels

    def inspect_volume(self, name: str) -> None:
        if name not in self.labels:
            raise NotFound("no such volume")

    def remove_volume(self, name: str) -> None:
        if name in self.used:
            raise APIError("it is in use")
        del self.labels[name]


class Machine:
    """A fake host for unpacked images; `loads` records each start of an engine to unpack them."""

    def __init__(self, cache: Path) -> None:
        self.host: Any = Host()
        self.cache = cache
        self.loads: list[list[str]] = []
        self.archives: list[str] = []

    def unpack(self, *ids: str) -> Unpacked | None:
        images: dict[str, Any] = {f"{name}:1": SimpleNamespace(id=f"sha256:{name}", attrs={}) for name in ids}
        return unpack(images, self.host, "node:1", self.cache, Progress(None))


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    cache = tmp_path / "pytest-swarm-rollout"
    cache.mkdir()
    machine = Machine(cache)

    @contextlib.contextmanager
    def engine(host: object, image: str, volume: str) -> Iterator[None]:
        assert volume in machine.host.labels
        yield

    def load(engine: object, images: Mapping[str, Found], *_: object) -> dict[str, str]:
        machine.loads.append(list(images))
        return {source: source for source in images}

    monkeypatch.setattr(module, "_engine", engine)
    monkeypatch.setattr(module, "_load", load)
    monkeypatch.setattr(module, "_write_archive", lambda *arguments: machine.archives.append(arguments[3]))
    return machine


def test_an_image_is_unpacked_once(machine: Machine) -> None:
    first = machine.unpack("shop", "cache")
    assert first is not None

    assert machine.unpack("shop", "cache") == first
    second = machine.unpack("shop", "api")

    assert second is not None
    assert (second.volume, second.ids) == (first.volume, {"shop:1": "sha256:shop", "api:1": "sha256:api"})
    assert machine.loads == [["sha256:shop", "sha256:cache"], ["sha256:api"]]
    assert len(machine.archives) == 2


def test_a_removed_volume_is_recreated(machine: Machine) -> None:
    machine.unpack("shop")
    machine.host.labels.clear()

    machine.unpack("shop")

    assert machine.loads == [["sha256:shop"], ["sha256:shop"]]


def test_too_many_images_begin_a_new_volume(machine: Machine, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(module, "IMAGES_KEPT", 2)
    machine.host.labels["another"] = {DIRECTORY_LABEL: str(tmp_path)}
    first = machine.unpack("shop", "cache")
    assert first is not None
    machine.host.used.add(first.volume)

    second = machine.unpack("shop", "api")

    assert machine.loads[-1] == ["sha256:shop", "sha256:api"]
    assert second is not None
    assert list(machine.host.labels) == ["another", first.volume, second.volume]
    machine.host.used.clear()
    machine.unpack("db")
    assert first.volume not in machine.host.labels
    assert "another" in machine.host.labels


def test_an_image_that_cannot_be_unpacked_is_left_to_the_nodes(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise APIError("no")

    monkeypatch.setattr(module, "_load", refuse)

    assert machine.unpack("shop") is None


def test_a_changed_archive_is_another_image(machine: Machine, tmp_path: Path) -> None:
    for content in ("one", "other"):
        (tmp_path / "shop.tar").write_text(content)
        images: dict[str, Found] = {"shop:1": Archive(tmp_path / "shop.tar", is_saved=False)}
        unpack(images, machine.host, "node:1", machine.cache, Progress(None))

    assert len(machine.loads) == 2
