"""Registers images with an engine without loading them, by linking to the layers that another engine unpacked.

    python3 layer_links.py ROOT SEEN_AT ARCHIVE IMAGE_ID...

Runs in a container that mounts the other engine's data at ROOT. ARCHIVE is to be extracted into the data of an engine
that has never started and mounts the same volume at SEEN_AT. Only the `diff` folders are links, because an engine
writes next to them.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
import tarfile
from collections.abc import Iterator, Sequence
from pathlib import Path

_IMAGES = "image/overlay2/imagedb"
_LAYERS = "image/overlay2/layerdb/sha256"
_FOLDERS = "overlay2"
_FILES = ("link", "lower", "committed", "work")


def write_archive(root: Path, seen_at: str, archive: Path, image_ids: Sequence[str]) -> None:
    """Write the archive atomically. Raises OSError if the engine lacks one of the images."""
    archive.parent.mkdir(exist_ok=True)
    partial = archive.with_suffix(f".{os.getpid()}")
    with tarfile.open(partial, "w") as target:
        layers: dict[str, None] = {}
        for image_id in image_ids:
            digest = image_id.removeprefix("sha256:")
            content = f"{_IMAGES}/content/sha256/{digest}"
            metadata = f"{_IMAGES}/metadata/sha256/{digest}"
            target.add(root / content, content)
            if (root / metadata).exists():
                target.add(root / metadata, metadata)
            layers |= dict.fromkeys(chain_ids(json.loads((root / content).read_bytes())["rootfs"]["diff_ids"]))
        for layer in layers:
            _add_layer(target, root, seen_at, layer)
    partial.rename(archive)


def chain_ids(diff_ids: Sequence[str]) -> Iterator[str]:
    """Yield the chain IDs under which an engine stores an image's layers. Each depends on all layers below it."""
    chain = ""
    for diff_id in diff_ids:
        chain = f"sha256:{hashlib.sha256(f'{chain} {diff_id}'.encode()).hexdigest()}" if chain else diff_id
        yield chain.removeprefix("sha256:")


def _add_layer(target: tarfile.TarFile, root: Path, seen_at: str, layer: str) -> None:
    target.add(root / _LAYERS / layer, f"{_LAYERS}/{layer}")
    folder = f"{_FOLDERS}/{(root / _LAYERS / layer / 'cache-id').read_text()}"
    target.add(root / folder, folder, recursive=False)
    for name in _FILES:
        if (root / folder / name).exists():
            target.add(root / folder / name, f"{folder}/{name}", recursive=False)
    link = tarfile.TarInfo(f"{folder}/diff")
    link.type = tarfile.SYMTYPE
    link.linkname = f"{seen_at}/{folder}/diff"
    target.addfile(link)
    short = f"{_FOLDERS}/l/{(root / folder / 'link').read_text()}"
    target.add(root / short, short)


if __name__ == "__main__":
    write_archive(Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3]), sys.argv[4:])
