"""Finds the images of `swarm-rollout bench --image` in the local engine."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

from pytest_swarm.bench.images import NEW_NAME, OLD_NAME, OwnImages, defines_healthcheck
from pytest_swarm.cluster.images.platforms import inspect_image
from pytest_swarm.cluster.images.services import Found, has_image
from pytest_swarm.runtime.host.entry_point import UsageError

if TYPE_CHECKING:
    import docker


def find_own_images(images: OwnImages, host: docker.DockerClient) -> tuple[OwnImages, dict[str, Found]]:
    """Return what is now known of the images, and each image by its name in the nodes. Raises UsageError."""
    for name in (images.old, images.new):
        if not has_image(host, name):
            raise UsageError(f"the local engine has no image {name!r}: build or pull it first")
    old = inspect_image(host, images.old)
    new = inspect_image(host, images.new)
    if old.id == new.id:
        raise UsageError(f"{images.old} and {images.new} are the same image: pass two versions to --image")
    inspected = dataclasses.replace(images, has_healthcheck=defines_healthcheck(new.attrs))
    return inspected, {OLD_NAME: old, NEW_NAME: new}
