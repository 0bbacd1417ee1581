"""Provides Locust for the load container: downloaded once for the node image's Python, and mounted read-only.

The container reuses the node image. Locust is pinned, whatever is installed next to pytest, so that results are
reproducible. Never import it here: it would monkey-patch the pytest process.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.host.ownership import Owner
from pytest_swarm.host.short_lived import output_of
from pytest_swarm.images.packages import DownloadError as DownloadError
from pytest_swarm.images.packages import cached_package

if TYPE_CHECKING:
    import docker

LOCUST_MOUNT = "/opt/locust"
GENERATOR_PACKAGES = ("lxml", "webencodings")  # what the load generator imports, and Locust does not install


def ensure_locust(client: docker.DockerClient, image: str, owner: Owner, *, progress: Callable[[str], None]) -> Path:
    """Return the folder with Locust and its dependencies, downloading them if a locked version has changed."""

    def compile_packages(packages: Path) -> None:
        progress("compiling Locust")
        arguments = ["-m", "compileall", "-q", "-j0", LOCUST_MOUNT]
        volumes = {str(packages): {"bind": LOCUST_MOUNT, "mode": "rw"}}
        output_of(client, image, arguments, entrypoint="python3", volumes=volumes, labels=owner.labels)

    return cached_package("locust", progress, "Locust for the load container", compile_packages, GENERATOR_PACKAGES)
