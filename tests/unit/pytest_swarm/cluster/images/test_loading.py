"""Loading image archives into engines."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from docker.errors import APIError
from requests import ConnectionError as RequestsConnectionError

from pytest_swarm.cluster.images import services
from pytest_swarm.cluster.images.services import (
    LOAD_ATTEMPTS,
    Archive,
    BadImage,
    load_archive,
    load_into_all,
)
from pytest_swarm.runtime import waiting
from tests.unit.pytest_swarm.cluster.images.fakes import FakeEngine, archives, tar


@pytest.fixture
def engine() -> Any:
    return FakeEngine()


def test_loading_gives_an_image_its_name(engine: Any, tmp_path: Path) -> None:
    path = tar(tmp_path / "shop.tar")

    load_archive(engine, "host:5000/shop:1", Archive(path, is_saved=True))
    load_archive(engine, "shop:2", Archive(path, is_saved=False))

    assert engine.calls == [("tag", "host:5000/shop", "1"), ("import", str(path), "shop", "2")]


def test_an_archive_of_two_images_is_refused(engine: Any, tmp_path: Path) -> None:
    engine.loaded.append(engine._image("f" * 64))
    with pytest.raises(BadImage, match="contains 2 images, not one"):
        load_archive(engine, "shop:1", Archive(tar(tmp_path / "two.tar"), is_saved=True))


def test_a_refusal_by_the_engine_is_one_line(engine: Any, tmp_path: Path) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise APIError("400 Client Error", explanation="invalid tar\nheader")

    engine.api.import_image_from_file = refuse
    with pytest.raises(BadImage, match=r"cannot load an image from .*shop.tar: invalid tar header"):
        load_archive(engine, "shop:1", Archive(tar(tmp_path / "shop.tar"), is_saved=False))


def test_an_import_that_fails_midway_reports_why(engine: Any, tmp_path: Path) -> None:
    """The engine has already sent status 200 by then."""
    engine.import_response = (
        '{"errorDetail":{"message":"x"},"error":"write /usr/lib/x.so: no space left on device"}\r\n'
    )
    with pytest.raises(BadImage, match=r"load an image from .*shop.tar: write /usr/lib/x.so: no space left on device"):
        load_archive(engine, "shop:1", Archive(tar(tmp_path / "shop.tar"), is_saved=False))


@pytest.mark.parametrize("failures", [1, LOAD_ATTEMPTS])
def test_a_connection_that_breaks_while_an_image_is_loaded(engine: Any, tmp_path: Path, failures: int) -> None:
    loads = engine.api.import_image_from_file
    left = [ConnectionResetError("reset"), RequestsConnectionError("aborted"), ConnectionResetError("reset")][:failures]

    def reset(*arguments: str, **words: str) -> Any:
        if left:
            raise left.pop()
        return loads(*arguments, **words)

    engine.api.import_image_from_file = reset
    archive = Archive(tar(tmp_path / "shop.tar"), is_saved=False)

    if failures == LOAD_ATTEMPTS:
        with pytest.raises(BadImage, match=r"the connection broke 3 times while loading .*shop.tar: reset"):
            load_archive(engine, "shop:1", archive)
    else:
        load_archive(engine, "shop:1", archive)
        assert engine.calls == [("import", str(archive.path), "shop", "1")]


def test_after_an_error_or_ctrl_c_no_node_loads_another_image(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    has_begun, is_leaving = threading.Event(), threading.Event()
    loaded: list[tuple[object, str]] = []

    class Pool(ThreadPoolExecutor):
        def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
            is_leaving.set()
            super().shutdown(wait, cancel_futures=cancel_futures)

    def load(engine: object, name: str, archive: Archive) -> None:
        loaded.append((engine, name))
        if engine == "n1":
            assert has_begun.wait(10)
            raise KeyboardInterrupt
        has_begun.set()
        assert is_leaving.wait(10)

    monkeypatch.setattr(waiting, "ThreadPoolExecutor", Pool)
    monkeypatch.setattr(services, "load_archive", load)
    engines: Any = ["n1", "n2"]

    with pytest.raises(KeyboardInterrupt):
        services.load_into_all(engines, dict.fromkeys(["shop:1", "shop:2"], Archive(tmp_path, is_saved=True)))

    assert sorted(loaded, key=str) == [("n1", "shop:1"), ("n2", "shop:1")]


def _lack_a_layer(_file: object) -> list[dict[str, Any]]:
    return [{"errorDetail": {"message": "open /var/lib/docker/tmp/1/blobs/sha256/ab: no such file or directory"}}]


def test_an_incomplete_save_is_explained_and_not_cached(engine: Any, tmp_path: Path) -> None:
    nodes: Any = [FakeEngine(), FakeEngine()]
    for node in nodes:
        node.api.load_image = _lack_a_layer

    with pytest.raises(BadImage, match=r"`docker save` omits a layer of shop:1: remove .* `docker rmi`"):
        load_into_all(nodes, archives(engine, tmp_path, "shop:latest"))
    archives(engine, tmp_path, "shop:latest")

    assert engine.saved == 2


def test_the_users_own_archive_is_never_removed(engine: Any, tmp_path: Path) -> None:
    path = tar(tmp_path / "shop.tar")
    engine.api.load_image = _lack_a_layer

    with pytest.raises(BadImage, match="cannot load an image from"):
        load_into_all([engine], {"shop:1": Archive(path, is_saved=True)})

    assert path.exists()
