"""Registering images with an engine that never loaded them. The data of the source engine is fabricated."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path

import pytest

from pytest_swarm.cluster.images.layer_links import write_archive
from tests.support.archives import extract


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def add_image(root: Path, name: str, diffs: list[str]) -> str:
    """An image as an engine keeps it: each layer has a name that depends on those below."""
    config = json.dumps({"name": name, "rootfs": {"diff_ids": diffs}})
    folder = root / "image/overlay2/imagedb/content/sha256"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / sha256(config)).write_text(config)
    chain = ""
    for diff in diffs:
        chain = f"sha256:{sha256(f'{chain} {diff}')}" if chain else diff
        layer = root / "image/overlay2/layerdb/sha256" / chain.removeprefix("sha256:")
        unpacked = root / "overlay2" / f"folder-{diff[-1]}"
        if not layer.exists():
            layer.mkdir(parents=True)
            (layer / "cache-id").write_text(unpacked.name)
            (unpacked / "diff").mkdir(parents=True)
            (unpacked / "diff" / "file").write_text(f"of {diff}")
            (unpacked / "link").write_text(diff[-1])
            (root / "overlay2/l").mkdir(exist_ok=True)
            (root / "overlay2/l" / diff[-1]).symlink_to(f"../{unpacked.name}/diff")
    return f"sha256:{sha256(config)}"


def test_an_engine_gets_the_requested_images_and_links_to_their_layers(tmp_path: Path) -> None:
    first, second = tmp_path / "first", tmp_path / "second"
    shop = add_image(first, "shop", ["sha256:a", "sha256:b"])
    other = add_image(first, "other", ["sha256:a", "sha256:c"])

    write_archive(first, str(first), first / "archives" / "1.tar", [shop])

    extract((first / "archives" / "1.tar").read_bytes(), second)
    images = second / "image/overlay2/imagedb/content/sha256"
    assert [path.name for path in images.iterdir()] == [shop.removeprefix("sha256:")]
    assert other.removeprefix("sha256:") not in [path.name for path in images.iterdir()]
    links = second / "overlay2/l"
    assert {link.name: (link / "file").read_text() for link in links.iterdir()} == {
        "a": "of sha256:a",
        "b": "of sha256:b",
    }
    assert all((second / "overlay2" / name / "diff").is_symlink() for name in ("folder-a", "folder-b"))
    # An engine writes here when something is built on the layer.
    assert not (second / "overlay2/folder-b").is_symlink()


def test_a_missing_image_leaves_no_archive(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        write_archive(tmp_path, str(tmp_path), tmp_path / "archives" / "1.tar", ["sha256:none"])

    assert not (tmp_path / "archives" / "1.tar").exists()
