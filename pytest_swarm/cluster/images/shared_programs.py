"""Shares the node image's programs between containers, on an engine whose storage driver does not.

With fuse-overlayfs, each container reads and caches its own copy of every file through a FUSE process, which takes
over a third of a node's start. Read-only volumes with the same files bypass that.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.images.locust import LOCUST_MOUNT
from pytest_swarm.runtime.host.ownership import LABEL, PREFIX
from pytest_swarm.runtime.host.short_lived import short_lived_container
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker

NODE_REPOSITORY = "swarm-rollout-node"
PROGRAMS_KIND = "shared-programs"
"""The value of the volumes' label."""
_FOLDERS = ("/usr/bin", "/usr/sbin", "/usr/lib", LOCUST_MOUNT)
"""The image's last layer, with `swarmd`, changes none of them, so its versions share the volumes."""


def program_mounts(host: docker.DockerClient, image: str) -> list[Any]:
    """Return the mounts for a container of this image: none, unless `share_programs` has filled their volumes."""
    if not image.startswith(f"{NODE_REPOSITORY}:") or not (volumes := _volumes(host)):
        return []
    prefix = _prefix(host, image)
    mounts = _mounts(prefix)
    return mounts if volumes >= {prefix, *(mount["Source"] for mount in mounts)} else []


def share_programs(host: docker.DockerClient, image: str, progress: Callable[[str], None]) -> None:
    """Fill the volumes if they help, and remove those of removed images. The caller holds the build lock."""
    from docker.errors import APIError

    if host.info().get("Driver") != "fuse-overlayfs" or program_mounts(host, image):
        return
    progress("copying the nodes' programs to shared volumes")
    prefix = _prefix(host, image)
    try:
        others = tuple({_prefix(host, other) for other in host.api.images(NODE_REPOSITORY, quiet=True)} - {prefix})
        for name in _volumes(host):
            if name.startswith(prefix):  # an incomplete copy
                host.api.remove_volume(name)
            elif not name.startswith(others):
                with contextlib.suppress(APIError):  # a container still uses it
                    host.api.remove_volume(name)
        # The engine fills a new volume from the image. An empty one then marks the copy as complete.
        with short_lived_container(host, image, mounts=_mounts(prefix)):
            host.api.create_volume(prefix, labels={LABEL: PROGRAMS_KIND})
    except OSError as error:  # also docker-py's errors and timeouts
        progress(f"each node has to read its own programs: {one_line(error)}")


def _prefix(host: docker.DockerClient, image: str) -> str:
    layers = host.api.inspect_image(image)["RootFS"]["Layers"][:-1]
    return f"{PREFIX}programs-{hashlib.sha256(' '.join(layers).encode()).hexdigest()[:16]}"


def _mounts(prefix: str) -> list[Any]:
    from docker.types import Mount

    labels = {LABEL: PROGRAMS_KIND}
    return [Mount(folder, prefix + folder.replace("/", "-"), read_only=True, labels=labels) for folder in _FOLDERS]


def _volumes(host: docker.DockerClient) -> set[str]:
    return {
        volume["Name"] for volume in host.api.volumes(filters={"label": f"{LABEL}={PROGRAMS_KIND}"})["Volumes"] or []
    }
