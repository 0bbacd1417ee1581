"""Lets a running engine use the layers that the engine of another node has unpacked.

    python3 live_links.py offer ROOT SHARED IMAGE_ID...   in the node that has the images
    python3 live_links.py adopt ROOT SHARED IMAGE_ID...   in each other node; prints the images' IDs there, as JSON

ROOT is the node's own engine data, and SHARED that of the offering node, at the same path in all nodes. A running
engine accepts layers only from `docker load`. So it loads each image with placeholders as its layers, whose folders
are then replaced by links. Containers see the same files and settings, but the image has another ID.
"""

from __future__ import annotations

import hashlib
import io
import json
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

_OFFERED = "offered-layers"
_LOAD_SECONDS = 300


def offer(root: Path, shared: Path, image_ids: Sequence[str]) -> None:
    """Move the layers to where they outlast their images, which a test may remove from this node."""
    (root / _OFFERED).mkdir(exist_ok=True)
    for image_id in image_ids:
        for folder in _layer_folders(root, image_id):
            if not folder.is_symlink():
                folder.rename(root / _OFFERED / folder.parent.name)
                folder.symlink_to(shared / _OFFERED / folder.parent.name)


def adopt(root: Path, shared: Path, image_ids: Sequence[str], load: Callable[[bytes], None]) -> dict[str, str]:
    """Return the ID in this node of each offered image."""
    files: dict[str, bytes] = {}
    manifest = []
    own_ids = {}
    for image_id in image_ids:
        config = _config(shared, image_id)
        layers = list(map(_placeholder, config["rootfs"]["diff_ids"]))
        config["rootfs"]["diff_ids"] = [f"sha256:{_digest(layer)}" for layer in layers]
        encoded = json.dumps(config).encode()
        files |= {_digest(content): content for content in (encoded, *layers)}
        manifest.append({"Config": _digest(encoded), "Layers": list(map(_digest, layers))})
        own_ids[image_id] = f"sha256:{_digest(encoded)}"
    load(_archive({**files, "manifest.json": json.dumps(manifest).encode()}))
    for image_id, own_id in own_ids.items():
        for offered, own in zip(_layer_folders(shared, image_id), _layer_folders(root, own_id), strict=True):
            if not own.is_symlink():
                target = offered.resolve(strict=True)
                shutil.rmtree(own)
                own.symlink_to(target)
    return own_ids


def placeholder_id(diff_id: str) -> str:
    """Return the ID that a layer has in the nodes that adopt it."""
    return f"sha256:{_digest(_placeholder(diff_id))}"


def _placeholder(diff_id: str) -> bytes:
    return _archive({"placeholder": diff_id.encode()})


def _config(root: Path, image_id: str) -> Any:
    return json.loads((root / "image/overlay2/imagedb/content" / image_id.replace(":", "/")).read_bytes())


def _layer_folders(root: Path, image_id: str) -> Iterator[Path]:
    chain = ""
    for diff_id in _config(root, image_id)["rootfs"]["diff_ids"]:
        chain = f"sha256:{_digest(f'{chain} {diff_id}'.encode())}" if chain else diff_id
        name = (root / "image/overlay2/layerdb" / chain.replace(":", "/") / "cache-id").read_text()
        yield root / "overlay2" / name / "diff"


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def _archive(files: Mapping[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def _docker_load(archive: bytes) -> None:
    subprocess.run(["docker", "load"], input=archive, stdout=subprocess.DEVNULL, check=True, timeout=_LOAD_SECONDS)


if __name__ == "__main__":
    arguments = Path(sys.argv[2]), Path(sys.argv[3]), sys.argv[4:]
    if sys.argv[1] == "offer":
        offer(*arguments)
    else:
        sys.stdout.write(json.dumps(adopt(*arguments, _docker_load)))
