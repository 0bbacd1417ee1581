"""Remembers the images of a project's stacks, so that its next cluster boots with them already unpacked.

A test names its Compose file only after the boot, when each node would have to unpack every image itself.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cluster.images.services import Found, has_image
from pytest_swarm.runtime.host.writable import write_atomically

if TYPE_CHECKING:
    import docker

MAX_IMAGES = 12


class RecentImages:
    """The host's images that the last session with a stack has used in the `project` folder."""

    def __init__(self, cache: Path, project: Path) -> None:
        self._file = cache / "stack-images" / hashlib.sha256(os.fsencode(project)).hexdigest()[:24]
        self._used: dict[str, None] = {}

    def find(self, host: docker.DockerClient) -> dict[str, Found]:
        """Return those that the engine still has, by ID."""
        image_ids = []
        with contextlib.suppress(FileNotFoundError):
            image_ids = self._file.read_text("ascii", "replace").split()[:MAX_IMAGES]
        return {image_id: host.images.get(image_id) for image_id in image_ids if has_image(host, image_id)}

    def add(self, image_ids: Iterable[str]) -> None:
        self._used |= dict.fromkeys(image_ids)
        self._file.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(self._file, "\n".join(list(self._used)[:MAX_IMAGES]))
