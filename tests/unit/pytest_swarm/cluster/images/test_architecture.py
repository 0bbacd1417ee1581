"""An image for another CPU architecture is refused before anything boots, unless the kernel emulates it."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from docker.errors import ContainerError

from pytest_swarm.cluster.images import architecture as module
from pytest_swarm.cluster.images.architecture import require_architecture
from pytest_swarm.cluster.images.sample_service import add_file
from pytest_swarm.cluster.images.services import Archive, BadImage

REGISTERED = b"qemu-aarch64\nqemu-s390x\nregister\nstatus\n"


@pytest.mark.parametrize(
    ("own", "wanted", "emulators", "is_refused"),
    [
        ("amd64", "arm64", b"python3.13\nregister\nstatus\n", True),
        ("amd64", "arm64", None, True),
        ("amd64", "arm64", REGISTERED, False),
        ("amd64", "riscv64", REGISTERED, True),
        ("arm64", "amd64", b"rosetta\n", False),
        ("arm64", "amd64", b"register\nstatus\nx86_64\n", False),
        ("amd64", "386", None, False),
        ("arm64", "arm", None, False),
        ("arm64", "arm64", None, False),
        ("amd64", "", None, False),
    ],
)
def test_an_image_for_another_architecture(
    monkeypatch: pytest.MonkeyPatch, own: str, wanted: str, emulators: bytes | None, is_refused: bool
) -> None:
    def output_of(*_: object, **__: object) -> bytes:
        if emulators is None:
            raise ContainerError("trial", 32, "mount", "node:1", b"unknown filesystem type")
        return emulators

    monkeypatch.setattr(module, "output_of", output_of)
    host: Any = SimpleNamespace(version=lambda: {"Arch": own}, api=Mock())
    image: Any = SimpleNamespace(attrs={"Architecture": wanted})
    images = {"cache:1": Archive(Path("cache.tar"), is_saved=True), "shop:2": image}

    if not is_refused:
        require_architecture(images, host, "node:1")
        return
    with pytest.raises(BadImage) as refused:
        require_architecture(images, host, "node:1")
    assert refused.value.reason == (
        f"the image shop:2 is for {wanted}, but this machine is {own}: pull or build it with --platform linux/{own}"
    )


@pytest.mark.parametrize(("mode", "architecture"), [("w", "arm64"), ("w:gz", "")])
def test_a_saved_image_names_its_architecture(tmp_path: Path, mode: Any, architecture: str) -> None:
    files = {
        "blobs/sha256/0123": {"architecture": "arm64", "os": "linux"},
        "manifest.json": [{"Config": "blobs/sha256/0123", "RepoTags": ["shop:1"], "Layers": []}],
    }
    with tarfile.open(tmp_path / "shop.tar", mode) as archive:
        for name, content in files.items():
            add_file(archive, name, json.dumps(content).encode())

    assert module._architecture_of(Archive(tmp_path / "shop.tar", is_saved=True)) == architecture
