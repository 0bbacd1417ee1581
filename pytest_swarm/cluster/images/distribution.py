"""Gives images of the host to all nodes of a cluster, and transfers only those that the nodes lack."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from pytest_swarm.cluster.images.services import (
    Found,
    load_into_all,
    save_images,
    tag_in_all,
)
from pytest_swarm.runtime.host.folders import cache_directory
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker


@dataclasses.dataclass(frozen=True)
class Distribution:
    host: docker.DockerClient
    nodes: Sequence[docker.DockerClient]
    progress: Progress

    def load(self, images: Mapping[str, Found], ids: Mapping[str, str]) -> None:
        """An image that the nodes have under its ID needs only a tag. Raises BadImage."""
        tagged = tag_in_all(self.nodes, {name: ids.get(name, "") for name in images})
        if missing := {name: image for name, image in images.items() if name not in tagged}:
            self.progress("loading the images into the nodes")
            with self.progress.durations.of("images: loading"):
                load_into_all(self.nodes, save_images(missing, self.host, cache_directory(), self.progress.detail))
