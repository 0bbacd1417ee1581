"""Where images may come from, with a fake engine: what is saved, what is kept, and what a bad source is told."""

from __future__ import annotations

import contextlib
import io
import os
import tarfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError, BuildError, ImageNotFound
from requests import ConnectionError as RequestsConnectionError

from pytest_swarm.images import services
from pytest_swarm.images.services import (
    LOAD_ATTEMPTS,
    SAVED_KEPT,
    Archive,
    BadImage,
    Build,
    Source,
    as_archives,
    load_archive,
)

DIGEST = "0123456789abcdef" * 4


class FakeEngine:
    """An engine with one image, shop:latest; it counts how often it saved it, and notes what it was told."""

    def __init__(self) -> None:
        self.saved = 0
        self.deeds: list[tuple[str, ...]] = []
        self.loaded = [self._image()]
        self.build_fails: Exception | None = None
        self.import_answer = '{"status":"sha256:0123"}\r\n'
        self.images = SimpleNamespace(get=self._get, build=self._build, load=lambda file: self.loaded)
        self.api = SimpleNamespace(
            get_image=self._save, import_image_from_file=self._import, inspect_image=self._inspect
        )

    def _image(self, digest: str = DIGEST) -> Any:
        return SimpleNamespace(id=f"sha256:{digest}", tag=lambda name, tag: self.deeds.append(("tag", name, tag)))

    def _get(self, reference: str) -> Any:
        if reference != "shop:latest":
            raise ImageNotFound("404 Client Error")
        return self._image()

    def _build(self, path: str, **options: object) -> Any:
        self.deeds.append(("build", path))
        self.build_options = options
        if self.build_fails is not None:
            raise self.build_fails
        return self._image(), iter([])

    def _save(self, _image: str) -> Iterator[bytes]:
        self.saved += 1
        yield from (b"first ", b"second")

    def _import(self, path: str, repository: str, tag: str) -> str:
        self.deeds.append(("import", path, repository, tag))
        return self.import_answer

    def _inspect(self, _name: str) -> None:
        return None


@pytest.fixture
def engine() -> Any:
    return FakeEngine()


def archives(engine: Any, cache: Path, source: Source, name: str = "shop:1") -> dict[str, Archive]:
    return as_archives({name: source}, engine, cache, lambda text: None)


def tar(path: Path, *names: str, mode: Any = "w:gz") -> Path:
    with tarfile.open(path, mode) as archive:
        for name in names:
            archive.addfile(tarfile.TarInfo(name), io.BytesIO())
    return path


def test_a_local_image_is_saved_once(engine: Any, tmp_path: Path) -> None:
    first = archives(engine, tmp_path, "shop:latest")
    second = archives(engine, tmp_path, "shop:latest")

    assert first == second
    assert first["shop:1"].is_saved
    assert first["shop:1"].path.read_bytes() == b"first second"
    assert engine.saved == 1
    assert [path.name for path in tmp_path.iterdir()] == [f"saved-images-{DIGEST[:24]}.tar"]


class TwoImages(FakeEngine):
    """One that has shop:next as well, and saves both together."""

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
        self.deeds.append((url, *params["names"]))
        yield SimpleNamespace(raise_for_status=lambda: None, iter_content=lambda size: iter([b"both"]))


def test_images_are_saved_together_and_loaded_once(tmp_path: Path) -> None:
    """Both versions of a service have most layers in common."""
    host: Any = TwoImages("overlay2")
    wanted = {"shop:1": "shop:latest", "shop:2": "shop:next"}

    first = as_archives(wanted, host, tmp_path, lambda text: None)

    assert host.saved == 1
    assert host.deeds == [("http://engine/v1.41/images/get", f"sha256:{DIGEST}", f"sha256:{host.NEXT}")]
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
        node.deeds.append(("load",))
        there.update({image.id: image for image in (node._image(), node._image(host.NEXT))})
        return []

    node.images.get, node.images.load = get, load
    for name, archive in first.items():
        load_archive(node, name, archive)
    assert node.deeds == [("load",), ("tag", "shop", "1"), ("tag", "shop", "2")]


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
    assert list(tmp_path.iterdir()) == []


def test_a_folder_is_built(engine: Any, tmp_path: Path) -> None:
    folder = tmp_path / "shop"
    folder.mkdir()
    (folder / "Dockerfile").write_text("FROM scratch\n")

    assert archives(engine, tmp_path, folder)["shop:1"].is_saved
    assert ("build", str(folder)) in engine.deeds


def docker_says(command: Path, script: str) -> None:
    command.write_text(f"#!/bin/sh\n{script}\n")
    command.chmod(0o755)


@pytest.fixture(autouse=True)
def docker_command(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only `docker` on the path: one without buildx, unless a test writes another script."""
    command = tmp_path_factory.mktemp("bin") / "docker"
    monkeypatch.setenv("PATH", str(command.parent))
    docker_says(command, "echo 'ERROR: BuildKit is enabled but the buildx component is missing or broken.' >&2; exit 1")
    return command


def test_a_build_is_told_what_a_compose_file_says(engine: Any, tmp_path: Path) -> None:
    (tmp_path / "Slim").write_text("FROM scratch")

    archives(engine, tmp_path, Build(tmp_path, "Slim", {"A": "1"}, "small"))

    options = engine.build_options
    assert [options[each] for each in ("dockerfile", "buildargs", "target")] == ["Slim", {"A": "1"}, "small"]


def test_buildkit_builds_wherever_it_is_available(engine: Any, tmp_path: Path, docker_command: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch")
    docker_says(docker_command, 'while [ "$1" != --iidfile ]; do shift; done; printf shop:latest >"$2"')

    assert archives(engine, tmp_path, tmp_path)["shop:1"].is_saved
    assert engine.deeds == []


def test_a_failure_of_buildkit_is_final(engine: Any, tmp_path: Path, docker_command: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch")
    docker_says(docker_command, "printf '#5 0.1 oops\\nERROR: exit code: 3\\n\\nView build details\\n' >&2; exit 1")

    with pytest.raises(BadImage, match=r"Dockerfile failed: ERROR: exit code: 3$"):
        archives(engine, tmp_path, tmp_path)
    assert engine.deeds == []


@pytest.mark.parametrize(
    ("text", "feature"),
    [
        ("FROM a\nRUN <<EOF\nmake\nEOF", "the here-document in line 2"),
        ("FROM a\r\n\r\nrun true \\\r\n # why\r\n && cat <<-'END' >/x\r\nEND", "the here-document in line 3"),
        ('FROM a\nCOPY <<"A" /x\nA', "the here-document in line 2"),
        ("FROM a\nARG VERSION=1 TARGETOS", "TARGETOS in line 2"),
        ("FROM --platform=${BUILDPLATFORM} a", "BUILDPLATFORM in line 1"),
        ("FROM a\nADD https://git.test/shop.git#v1 /src", "the Git repository in line 2"),
        ("# syntax=shop/frontend:1\nFROM a", "the frontend shop/frontend:1"),
        ("FROM a\nVOLUME /data\nRUN seed", "RUN after VOLUME in line 3"),
        ("FROM a\nUSER app\nWORKDIR /app", "WORKDIR after USER in line 3"),
    ],
)
def test_the_legacy_builder_gets_nothing_that_it_would_build_differently(
    engine: Any, tmp_path: Path, text: str, feature: str
) -> None:
    (tmp_path / "Dockerfile").write_text(text)

    with pytest.raises(BadImage, match=rf"needs BuildKit \({feature}\), and Docker's buildx plugin is missing: inst"):
        archives(engine, tmp_path, tmp_path)
    assert engine.deeds == []


@pytest.mark.parametrize(
    "text",
    [
        "# syntax=docker/dockerfile:1\nFROM a\n# RUN <<EOF\nRUN echo 'a <<b' $((1<<2)) && cat <<<word",
        "FROM a\nARG TARGETARCH\nARG TARGET_DIR\nWORKDIR /app\nUSER app\nVOLUME /data",
        "FROM a\nVOLUME /data\nUSER app\nFROM b\nRUN true\nUSER root\nWORKDIR /app",
    ],
)
def test_the_legacy_builder_gets_what_both_build_alike(engine: Any, tmp_path: Path, text: str) -> None:
    (tmp_path / "Dockerfile").write_text(text)
    said: list[str] = []

    as_archives({"shop:1": Build(tmp_path, args={"TARGETARCH": "amd64"})}, engine, tmp_path, said.append)

    assert engine.deeds == [("build", str(tmp_path))]
    assert "with the legacy builder instead of BuildKit" in said[1]


def test_the_legacy_builder_would_ignore_the_ignore_file_of_a_dockerfile(engine: Any, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM a")
    (tmp_path / "Dockerfile.dockerignore").touch()

    with pytest.raises(BadImage, match=r"needs BuildKit \(Dockerfile.dockerignore\)"):
        archives(engine, tmp_path, tmp_path)


def test_a_machine_without_buildkit_says_what_to_do(engine: Any, tmp_path: Path, docker_command: Path) -> None:
    docker_command.unlink()
    (tmp_path / "Dockerfile").write_text("FROM scratch\nRUN --mount=type=cache,target=/x true\n")
    engine.build_fails = BuildError("the --mount option requires BuildKit. Refer to its manual", iter([]))

    with pytest.raises(BadImage, match=r"--mount option requires BuildKit\), and there is no docker command: install"):
        archives(engine, tmp_path, tmp_path)


@pytest.mark.parametrize(
    ("names", "is_saved"),
    [(["etc/passwd", "shop"], False), (["blobs/x", "manifest.json"], True), (["./oci-layout"], True)],
)
def test_an_archive_says_itself_what_it_is(engine: Any, tmp_path: Path, names: list[str], is_saved: bool) -> None:
    path = tar(tmp_path / "shop.tar.gz", *names)

    assert archives(engine, tmp_path, path) == {"shop:1": Archive(path, is_saved)}


def test_only_the_saved_images_used_last_are_kept(engine: Any, tmp_path: Path) -> None:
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
def test_a_source_that_is_not_there(engine: Any, tmp_path: Path, source: Source, words: str) -> None:
    with pytest.raises(BadImage, match=r"^swarm_images\['shop:1'\]: ") as caught:
        archives(engine, tmp_path, source)
    assert words in str(caught.value)
    assert "\n" not in str(caught.value)


def test_a_folder_without_a_dockerfile(engine: Any, tmp_path: Path) -> None:
    with pytest.raises(BadImage, match=r"there is no Dockerfile in /"):
        archives(engine, tmp_path, tmp_path)


def test_a_file_that_is_no_archive(engine: Any, tmp_path: Path) -> None:
    path = tmp_path / "shop.tar.gz"
    path.write_text("not a tar")
    with pytest.raises(BadImage, match=r"shop\.tar\.gz is no archive as docker export or docker save writes it"):
        archives(engine, tmp_path, path)


def test_a_build_that_fails(engine: Any, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM nowhere\n")
    engine.build_fails = BuildError("pull access denied\nfor nowhere", iter([]))
    with pytest.raises(BadImage, match=r"building .*/Dockerfile failed: pull access denied for nowhere"):
        archives(engine, tmp_path, tmp_path)


@pytest.mark.parametrize("name", ["shop", "host:5000/shop", ":1"])
def test_a_name_without_a_tag(engine: Any, tmp_path: Path, name: str) -> None:
    with pytest.raises(BadImage, match="under a name with a tag, such as shop:1"):
        archives(engine, tmp_path, "shop:latest", name)


def test_loading_gives_an_image_its_name(engine: Any, tmp_path: Path) -> None:
    path = tar(tmp_path / "shop.tar")

    load_archive(engine, "host:5000/shop:1", Archive(path, is_saved=True))
    load_archive(engine, "shop:2", Archive(path, is_saved=False))

    assert engine.deeds == [("tag", "host:5000/shop", "1"), ("import", str(path), "shop", "2")]


def test_an_archive_of_two_images_is_refused(engine: Any, tmp_path: Path) -> None:
    engine.loaded.append(engine._image("f" * 64))
    with pytest.raises(BadImage, match="holds 2 images, not one"):
        load_archive(engine, "shop:1", Archive(tar(tmp_path / "two.tar"), is_saved=True))


def test_what_the_engine_refuses_is_one_line(engine: Any, tmp_path: Path) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise APIError("400 Client Error", explanation="invalid tar\nheader")

    engine.api.import_image_from_file = refuse
    with pytest.raises(BadImage, match="brought no image: invalid tar header"):
        load_archive(engine, "shop:1", Archive(tar(tmp_path / "shop.tar"), is_saved=False))


def test_an_import_that_fails_in_the_middle_says_why(engine: Any, tmp_path: Path) -> None:
    """The answer has begun with status 200 by then."""
    engine.import_answer = '{"errorDetail":{"message":"x"},"error":"write /usr/lib/x.so: no space left on device"}\r\n'
    with pytest.raises(BadImage, match=r"shop.tar brought no image: write /usr/lib/x.so: no space left on device"):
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
        with pytest.raises(BadImage, match=r"the engine broke off 3 times while .*shop.tar was loaded: reset"):
            load_archive(engine, "shop:1", archive)
    else:
        load_archive(engine, "shop:1", archive)
        assert engine.deeds == [("import", str(archive.path), "shop", "1")]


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

    monkeypatch.setattr(services, "ThreadPoolExecutor", Pool)
    monkeypatch.setattr(services, "load_archive", load)
    engines: Any = ["n1", "n2"]

    with pytest.raises(KeyboardInterrupt):
        services.load_into_all(engines, dict.fromkeys(["shop:1", "shop:2"], Archive(tmp_path, is_saved=True)))

    assert sorted(loaded, key=str) == [("n1", "shop:1"), ("n2", "shop:1")]
