"""Remembers the images of a project's tests, so that its next cluster boots with them already unpacked.

A test names its images only after the boot, when each node would have to unpack every image itself.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cluster.images.platforms import inspect_image
from pytest_swarm.cluster.images.services import Archive, Found, has_image
from pytest_swarm.cluster.images.unpacked import fingerprint
from pytest_swarm.runtime.host.writable import write_atomically

if TYPE_CHECKING:
    import docker

MAX_IMAGES = 12


class RecentImages:
    """The images that the last session has loaded after its boot, in the `project` folder."""

    def __init__(self, cache: Path, project: Path) -> None:
        self._file = cache / "stack-images" / hashlib.sha256(os.fsencode(project)).hexdigest()[:24]
        self._used: dict[str, None] = {}

    def find(self, host: docker.DockerClient) -> dict[str, Found]:
        """Return those that still exist, by their fingerprints."""
        keys = []
        with contextlib.suppress(FileNotFoundError):
            keys = self._file.read_text("utf-8", "replace").splitlines()[:MAX_IMAGES]
        return {key: image for key in keys if (image := _find(key, host))}

    def add(self, images: Iterable[Found]) -> None:
        """Remember images of the host, and archives of plain file systems, such as the sample's."""
        keys = (fingerprint(image) for image in images if not (isinstance(image, Archive) and image.is_saved))
        self._used |= dict.fromkeys(filter(str.isprintable, keys))
        self._file.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(self._file, "\n".join(list(self._used)[:MAX_IMAGES]))


def _find(key: str, host: docker.DockerClient) -> Found | None:
    if not os.path.isabs(key):
        image_id = key.partition("-")[0]
        image = inspect_image(host, image_id) if has_image(host, image_id) else None
        return image if image and fingerprint(image) == key else None
    archive = Archive(Path(key.rsplit(" ", 2)[0]), is_saved=False)
    return archive if os.path.isfile(archive.path) and fingerprint(archive) == key else None
