"""Finding, saving and caching service images."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import ImageNotFound

from pytest_swarm.cluster.images.services import (
    SAVED_KEPT,
    Archive,
    BadImage,
    Source,
    as_archives,
    load_archive,
)
from tests.unit.pytest_swarm.cluster.images.fakes import DIGEST, FakeEngine, archives, tar


@pytest.fixture
def engine() -> Any:
    return FakeEngine()


def test_a_local_image_is_saved_once(engine: Any, tmp_path: Path) -> None:
    first = archives(engine, tmp_path, "shop:latest")
    second = archives(engine, tmp_path, "shop:latest")

    assert first == second
    assert first["shop:1"].is_saved
    assert first["shop:1"].path.read_bytes() == b"first second"
    assert engine.saved == 1
    assert [path.name for path in tmp_path.iterdir() if path.suffix != ".lock"] == [f"saved-images-{DIGEST[:24]}.tar"]


class TwoImages(FakeEngine):
    """An engine that also has shop:next, and saves both images together."""

    NEXT = "f" * 64

    def __init__(self, driver: str) -> None:
        super().__init__()
        self.info = lambda: {"DriverStatus": [["driver-type", driver]]}
        self.api.base_url, self.api.api_version, self.api.timeout = "http://engine", "1.41", 60
        self.api.get = self._save_together
        self.images.get = lambda reference: self._image(self.NEXT if reference == "shop:next" else DIGEST)

    @contextlib.contextmanager
    def _save_together(self, url: str, params: Any, **_: object) -> Iterator[Any]:
        self.saved += 1
        self.calls.append((url, *params["names"]))
        yield SimpleNamespace(raise_for_status=lambda: None, iter_content=lambda size: iter([b"both"]))


def test_images_are_saved_together_and_loaded_once(tmp_path: Path) -> None:
    """Both versions of a service have most layers in common."""
    host: Any = TwoImages("overlay2")
    wanted = {"shop:1": "shop:latest", "shop:2": "shop:next"}

    first = as_archives(wanted, host, tmp_path, lambda text: None)

    assert host.saved == 1
    assert host.calls == [("http://engine/v1.41/images/get", f"sha256:{DIGEST}", f"sha256:{host.NEXT}")]
    assert [archive.path.read_bytes() for archive in first.values()] == [b"both", b"both"]
    assert as_archives(wanted, host, tmp_path, lambda text: None) == first
    assert host.saved == 1

    node: Any = FakeEngine()
    there: dict[str, Any] = {}

    def get(image_id: str) -> Any:
        if image_id not in there:
            raise ImageNotFound("404 Client Error")
        return there[image_id]

    def load(file: object) -> list[Any]:
        node.calls.append(("load",))
        there.update({image.id: image for image in (node._image(), node._image(host.NEXT))})
        return []

    node.images.get, node.api.load_image = get, load
    for name, archive in first.items():
        load_archive(node, name, archive)
    assert node.calls == [("load",), ("tag", "shop", "1"), ("tag", "shop", "2")]


def test_images_whose_ids_the_nodes_would_not_know_are_saved_one_by_one(tmp_path: Path) -> None:
    host: Any = TwoImages("io.containerd.snapshotter.v1")

    found = as_archives({"shop:1": "shop:latest", "shop:2": "shop:next"}, host, tmp_path, lambda text: None)

    assert host.saved == 2
    assert [archive.path.read_bytes() for archive in found.values()] == [b"first second"] * 2


def test_nothing_is_left_of_an_image_whose_saving_failed(engine: Any, tmp_path: Path) -> None:
    def broken(_image: str) -> Iterator[bytes]:
        yield b"first"
        raise OSError("the engine went away")

    engine.api.get_image = broken
    with pytest.raises(OSError, match="went away"):
        archives(engine, tmp_path, "shop:latest")
    assert list(tmp_path.iterdir()) == [tmp_path / "saved.lock"]


@pytest.mark.parametrize(
    ("names", "is_saved"),
    [(["etc/passwd", "shop"], False), (["blobs/x", "manifest.json"], True), (["./oci-layout"], True)],
)
def test_the_archive_type_is_detected(engine: Any, tmp_path: Path, names: list[str], is_saved: bool) -> None:
    path = tar(tmp_path / "shop.tar.gz", *names)

    assert archives(engine, tmp_path, path) == {"shop:1": Archive(path, is_saved)}


def test_only_the_most_recently_used_saved_images_are_kept(engine: Any, tmp_path: Path) -> None:
    for number in range(SAVED_KEPT + 1):
        path = tmp_path / f"saved-images-{number}.tar"
        path.touch()
        os.utime(path, (number, number))

    archives(engine, tmp_path, "shop:latest")

    left = {path.name for path in tmp_path.glob("saved-images-*")}
    assert len(left) == SAVED_KEPT
    assert not left & {"saved-images-0.tar", "saved-images-1.tar"}


@pytest.mark.parametrize(
    ("source", "words"),
    [
        ("shop:lastest", "the local engine has no image 'shop:lastest': build or pull it first"),
        (Path("/nowhere/shop.tar.gz"), "there is no /nowhere/shop.tar.gz: expected an archive or a folder"),
    ],
)
def test_a_missing_source(engine: Any, tmp_path: Path, source: Source, words: str) -> None:
    with pytest.raises(BadImage, match=r"^swarm_images\['shop:1'\]: ") as caught:
        archives(engine, tmp_path, source)
    assert words in str(caught.value)
    assert "\n" not in str(caught.value)


def test_a_file_that_is_not_an_archive(engine: Any, tmp_path: Path) -> None:
    path = tmp_path / "shop.tar.gz"
    path.write_text("not a tar")
    with pytest.raises(BadImage, match=r"shop\.tar\.gz is not a docker export or docker save archive"):
        archives(engine, tmp_path, path)


@pytest.mark.parametrize("name", ["shop", "host:5000/shop", ":1"])
def test_a_name_without_a_tag(engine: Any, tmp_path: Path, name: str) -> None:
    with pytest.raises(BadImage, match="the image name needs a tag, such as shop:1"):
        archives(engine, tmp_path, "shop:latest", name)


def test_an_archive_that_another_process_has_just_reserved_stays(engine: Any, tmp_path: Path) -> None:
    reserved = [tmp_path / f"saved-images-{number}.tar" for number in range(2 * SAVED_KEPT)]
    for path in reserved:
        path.touch()
    (tmp_path / "saved-images-removed-meanwhile.tar").symlink_to("nowhere")

    archives(engine, tmp_path, "shop:latest")

    assert all(path.exists() for path in reserved)
