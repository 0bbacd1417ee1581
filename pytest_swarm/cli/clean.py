"""`swarm-rollout clean`: frees the disk space that this package no longer uses."""

from __future__ import annotations

import argparse
import dataclasses
import secrets
import shutil
import sys
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cli.arguments import Commands, add_examples
from pytest_swarm.cluster.images.shared_programs import PROGRAMS_KIND
from pytest_swarm.cluster.images.unpacked import VOLUME_KIND
from pytest_swarm.cluster.lifecycle import cleanup
from pytest_swarm.runtime.host.entry_point import with_engine
from pytest_swarm.runtime.host.folders import cache_path
from pytest_swarm.runtime.host.ownership import LABEL, PREFIX, OwnerState
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker

DESCRIPTION = (
    "Remove this package's unused images, its cache, and the leftovers of crashed runs. The next run rebuilds the "
    "images and the cache, which takes a minute or two."
)
_TAG_PREFIX = "swarm-rollout-"
_PARTLY_REMOVED = "removed-"
_KEPT = ("build.lock", "set-up.lock", "environment-", PREFIX)
"""Prefixes of the cache entries to keep: locks (without them, two builds could run at once), the dependencies of
checkouts, and the folders of runs (`cleanup.prune` removes those)."""


@dataclasses.dataclass(frozen=True)
class Image:
    """An image. `size` includes the layers that it shares with its base images."""

    id: str
    tags: tuple[str, ...]
    layers: tuple[str, ...]
    size: int
    is_ours: bool
    is_used: bool = False
    """Whether a container uses it."""

    @property
    def name(self) -> str:
        return ", ".join(self.tags) or self.id.removeprefix("sha256:")[:12]

    def is_base_of(self, other: Image) -> bool:
        """Whether the other image is built on this one, or has the same layers."""
        return self.layers == other.layers[: len(self.layers)]


def add_clean_command(commands: Commands) -> None:
    clean = commands.add_parser(
        "clean", help="free the disk space of unused images and caches", description=DESCRIPTION
    )
    add_examples(clean, "swarm-rollout clean --dry-run", "swarm-rollout clean --all")
    clean.add_argument("runs", nargs="*", metavar="RUN", help="remove only these runs, and keep the images")
    clean.add_argument("-a", "--all", action="store_true", help="also remove the clusters of `cluster create`")
    clean.add_argument("--dry-run", action="store_true", help="only list what would be removed")
    clean.set_defaults(run=_clean)


def removable(images: Sequence[Image]) -> list[tuple[Image, int]]:
    """Return our unused images in the order of removal, each with the number of bytes that this frees."""
    needed = [image for image in images if image.is_used or not image.is_ours]
    staying = [image for image in images if any(image.is_base_of(other) for other in needed)]
    going = sorted(
        (image for image in images if image not in staying), key=lambda image: len(image.layers), reverse=True
    )
    return [
        (image, image.size - _shared_bytes(image, [*staying, *going[place:]])) for place, image in enumerate(going, 1)
    ]


def _shared_bytes(image: Image, others: Iterable[Image]) -> int:
    return max((other.size for other in others if other.is_base_of(image)), default=0)


@with_engine
def _clean(host: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    status = cleanup.prune(host, options)
    if options.runs:
        return status
    users = [run.owner for run in cleanup.find_run_resources(host) if run.life is OwnerState.ALIVE or run.is_in_use]
    if users:
        # That process may be about to load an image, or to read a file of the cache.
        sys.stderr.write(f"the images and the cache were kept: process {users[0].process_id} uses them\n")
        return status
    found = [
        *(
            (f"image {image.name}", size, partial(_remove_image, host, image))
            for image, size in removable(_images(host))
        ),
        *((f"volume {name}", size, partial(host.api.remove_volume, name)) for name, size in _volumes(host)),
        *((str(path), _size(path), partial(_remove_path, path)) for path in _cached()),
    ]
    freed = 0
    for name, size, remove in found:
        progress(f"removing {name}")
        if options.dry_run or _is_removed(name, remove):
            progress.clear()
            sys.stdout.write(f"{name}: {_readable(size)}\n")
            freed += size
    verb = "would be" if options.dry_run else "were"
    sys.stdout.write(f"{_readable(freed)} of images and cache {verb} removed\n")
    return status


def _images(host: docker.DockerClient) -> list[Image]:
    used = {container["ImageID"] for container in host.api.containers(all=True)}
    images = []
    for listed in host.api.images():
        details: dict[str, Any] = host.api.inspect_image(listed["Id"])
        tags = tuple(details.get("RepoTags") or ())
        layers = tuple((details.get("RootFS") or {}).get("Layers") or ())
        # A user's image that is built on ours inherits our label, but has its own name.
        is_ours = LABEL in (listed.get("Labels") or {}) and all(tag.startswith(_TAG_PREFIX) for tag in tags)
        images.append(Image(listed["Id"], tags, layers, details["Size"], is_ours, listed["Id"] in used))
    return images


def _is_removed(name: str, remove: Callable[[], object]) -> bool:
    """Remove one item, and print the error if that fails."""
    try:
        remove()
    except OSError as error:  # also docker-py's errors and timeouts
        sys.stderr.write(f"{name} was not removed: {error.strerror or one_line(error)}\n")
        return False
    return True


def _remove_image(host: docker.DockerClient, image: Image) -> None:
    for name in image.tags or (image.id,):
        host.api.remove_image(name)


def _volumes(host: docker.DockerClient) -> list[tuple[str, int]]:
    """The names and sizes of the volumes with unpacked images and shared programs."""
    usage = host.api.df()
    volumes = usage.get("Volumes") or (usage.get("VolumeUsage") or {}).get("Items") or []  # the latter since API 1.52
    ours = [volume for volume in volumes if (volume.get("Labels") or {}).get(LABEL) in (VOLUME_KIND, PROGRAMS_KIND)]
    return [(str(volume["Name"]), int((volume.get("UsageData") or {}).get("Size", 0))) for volume in ours]


def _cached() -> list[Path]:
    """Return the cache entries that the next run can rebuild."""
    folder = cache_path()
    if not folder.is_dir():
        return []
    return sorted(path for path in folder.iterdir() if not path.name.startswith(_KEPT))


def _remove_path(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        # If only a part can be removed, the next run must not take the rest for a complete entry.
        shutil.rmtree(path.rename(path.with_name(f"{_PARTLY_REMOVED}{secrets.token_hex(4)}")))
    else:
        path.unlink(missing_ok=True)


def _size(path: Path) -> int:
    files = [path, *path.rglob("*")] if path.is_dir() else [path]
    return sum(file.lstat().st_blocks * 512 for file in files)


def _readable(size: int) -> str:
    """Format a size in decimal units, as the docker command does."""
    return f"{size / 1e9:.2f} GB" if size >= 1e9 else f"{size / 1e6:.1f} MB"
