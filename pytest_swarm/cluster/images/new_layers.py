"""Leaves out of a `docker save` archive the layers that an engine already has.

An engine never opens the file of such a layer, but it first copies the whole archive to its disk.
"""

from __future__ import annotations

import contextlib
import json
import os
import tarfile
from collections.abc import Collection, Iterator
from typing import IO, TYPE_CHECKING, Any, cast

from pytest_swarm.cluster.images.layer_links import chain_ids

if TYPE_CHECKING:
    import docker

_CHUNK_BYTES = 1 << 20


def layers_in(engine: docker.DockerClient) -> set[str]:
    """Return the chain IDs of the engine's layers."""
    from docker.errors import NotFound

    known: set[str] = set()
    for image_id in engine.api.images(quiet=True):
        with contextlib.suppress(NotFound):
            known.update(chain_ids(engine.api.inspect_image(image_id)["RootFS"].get("Layers") or ()))
    return known


def without_layers(file: IO[bytes], known: Collection[str]) -> Iterator[bytes]:
    """Yield an uncompressed archive without the files of the layers with these chain IDs."""
    with tarfile.open(fileobj=file, mode="r:") as archive:
        members = archive.getmembers()
        needless = _needless_files(archive, known)
    ends = [*(member.offset for member in members[1:]), file.seek(0, os.SEEK_END)]
    for member, end in zip(members, ends, strict=True):
        if member.name not in needless:
            file.seek(member.offset)
            for start in range(member.offset, end, _CHUNK_BYTES):
                yield file.read(min(_CHUNK_BYTES, end - start))
    yield bytes(2 * tarfile.BLOCKSIZE)  # the end of the archive went with its last file, if that was left out


def _needless_files(archive: tarfile.TarFile, known: Collection[str]) -> set[str]:
    """A layer that occurs at several positions is stored once, so its content decides, and not its file's name."""

    def read(name: str) -> Any:
        return json.load(cast(IO[bytes], archive.extractfile(name)))

    contents: dict[str, str] = {}
    needed = set()
    for image in read("manifest.json"):
        diff_ids = read(image["Config"])["rootfs"].get("diff_ids") or ()
        contents |= zip(image["Layers"] or (), diff_ids, strict=True)
        needed |= {diff_id for diff_id, chain in zip(diff_ids, chain_ids(diff_ids), strict=True) if chain not in known}
    return {name for name, diff_id in contents.items() if diff_id not in needed}
