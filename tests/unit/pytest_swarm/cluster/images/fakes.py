"""A fake engine and helpers for the tests of service images."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import IO, Any

from docker.errors import ImageNotFound

from pytest_swarm.cluster.images.services import (
    Archive,
    Source,
    as_archives,
)

DIGEST = "0123456789abcdef" * 4


class FakeEngine:
    """An engine with one image, shop:latest, which every build yields. Counts its saves and records other calls."""

    def __init__(self) -> None:
        self.saved = 0
        self.removed: list[str] = []
        self.calls: list[tuple[str, ...]] = []
        self.loaded = [self._image()]
        self._has_loaded = False
        self.build_fails: Exception | None = None
        self.import_response = '{"status":"sha256:0123"}\r\n'
        self.images = SimpleNamespace(get=self._get, build=self._build)
        self.api = SimpleNamespace(
            get_image=self._save,
            images=lambda quiet: [],
            load_image=self._load,
            import_image_from_file=self._import,
            inspect_image=self._inspect,
            remove_image=lambda name, noprune: self.removed.append(name),
        )

    def _image(self, digest: str = DIGEST) -> Any:
        return SimpleNamespace(
            id=f"sha256:{digest}", attrs={}, tag=lambda name, tag: self.calls.append(("tag", name, tag))
        )

    def _get(self, reference: str) -> Any:
        if self._has_loaded and (found := [image for image in self.loaded if image.id == reference]):
            return found[0]
        if reference != "shop:latest" and not reference.startswith("swarm-rollout-"):
            raise ImageNotFound("404 Client Error")
        return self._image()

    def _build(self, fileobj: IO[bytes], **options: object) -> Any:
        with tarfile.open(fileobj=fileobj) as context:
            self.calls.append(("build", *context.getnames()))
        self.build_options = options
        if self.build_fails is not None:
            raise self.build_fails
        return self._image(), iter([])

    def _load(self, _file: IO[bytes]) -> list[dict[str, str]]:
        self._has_loaded = True
        return [{"stream": f"Loaded image ID: {image.id}\n"} for image in self.loaded]

    def _save(self, _image: str) -> Iterator[bytes]:
        self.saved += 1
        yield from (b"first ", b"second")

    def _import(self, path: str, repository: str, tag: str) -> str:
        self.calls.append(("import", path, repository, tag))
        return self.import_response

    def _inspect(self, _name: str) -> None:
        return None


def archives(engine: Any, cache: Path, source: Source, name: str = "shop:1") -> dict[str, Archive]:
    return as_archives({name: source}, engine, cache, lambda text: None)


def tar(path: Path, *names: str, mode: Any = "w:gz") -> Path:
    with tarfile.open(path, mode) as archive:
        for name in names:
            archive.addfile(tarfile.TarInfo(name), io.BytesIO())
    return path
