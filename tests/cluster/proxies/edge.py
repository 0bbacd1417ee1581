"""The edge proxy's image, `edge:1`, as a small archive for `docker import`.

No registry is needed: nginx comes from its Debian package, and its libraries from the existing Debian base image. The
archive is cached under a hash of its inputs, so it is built once.
"""

from __future__ import annotations

import gzip
import hashlib
from collections.abc import Callable
from pathlib import Path

import docker

from pytest_swarm.cluster.images.node import build_lock, ensure_base, layer_tags
from pytest_swarm.cluster.images.sample_service import PACKED, pack, remove_old_builds
from pytest_swarm.runtime.host.folders import cache_directory
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.sources import ROOT

NAME = "edge"
TAG = "edge:1"
COMMAND = "/edge"

MODULE = "tests.cluster.proxies.edge_image.root_file_system"
# These files keep their module paths. No __init__.py is copied, because it would import further modules.
SOURCES = (
    "workloads/blocking/root_file_system.py",
    "tests/cluster/proxies/edge_image/nginx.conf",
    "tests/cluster/proxies/edge_image/root_file_system.py",
    "tests/cluster/proxies/edge_image/start",
)


def ensure_edge_image(client: docker.DockerClient, *, progress: Callable[[str], None]) -> dict[str, Path]:
    """Return {image name: archive} for the nginx that resolves tasks through DNS."""
    with build_lock(progress):
        tags = layer_tags(client)
        ensure_base(client, tags, progress)
        return {TAG: build_archive(client, tags.base, cache_directory(), Owner.current().labels, progress)}


def build_archive(
    client: docker.DockerClient, debian_image: str, cache: Path, labels: dict[str, str], progress: Callable[[str], None]
) -> Path:
    """The cached archive of the edge image, built from `debian_image` if it is missing.

    Building needs that image's Debian mirror. Raises ServiceImageError if it is unreachable.
    """
    files = {name: (ROOT / name).read_bytes() for name in SOURCES}
    digest = hashlib.sha256(debian_image.encode())
    for content in (*files.values(), Path(__file__).read_bytes()):
        digest.update(content)
    archive = cache / f"{NAME}-{digest.hexdigest()[:16]}" / f"{NAME}.tar.gz"
    if archive.exists():
        return archive
    progress("packing the edge's image")
    # Use the host network, because a bridge may have no connectivity on a build machine. The build opens no port.
    packed = pack(client, debian_image, ["python3", "-m", MODULE, PACKED], files, labels, network_mode="host")
    archive.parent.mkdir(parents=True, exist_ok=True)
    partial = archive.with_suffix(".partial")
    partial.write_bytes(gzip.compress(packed, mtime=0))
    partial.rename(archive)
    remove_old_builds(cache, NAME)
    return archive
