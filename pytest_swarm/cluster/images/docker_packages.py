"""Downloads a version of Docker that the node's Debian release lacks, from a later release.

These programs need only the C library, so they run on the node's release unchanged.
"""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

from pytest_swarm.cluster.images.debian_base import host_mirrors
from pytest_swarm.cluster.images.packages import DOWNLOAD_SECONDS, DownloadError
from pytest_swarm.options import DOCKER_VERSIONS
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.runtime.program import run_program

SUITES = {"28": "forky"}
"""The Debian release that has each version other than the default."""
MIRROR = "http://deb.debian.org/debian"
DOWNLOAD_SCRIPT = Path(__file__).parent / "node_image" / "download_packages.sh"


def download_arguments(version: str, mirror: str = MIRROR) -> list[str]:
    """Return the arguments of DOWNLOAD_SCRIPT after the folder. They fail if the release has another version by now."""
    return [mirror, SUITES[version], f"docker.io={version}.*", f"docker-cli={version}.*", "containerd"]


def download_docker(version: str, folder: Path, extra: Sequence[str] = ()) -> None:
    """Download the packages, and the `extra` ones, with this machine's apt. Raises DownloadError."""
    command = ["sh", str(DOWNLOAD_SCRIPT), str(folder), *download_arguments(version, *host_mirrors()), *extra]
    try:
        result = run_program(command, DOWNLOAD_SECONDS)
    except subprocess.TimeoutExpired:
        raise unavailable(version, f"apt timed out after {DOWNLOAD_SECONDS:.0f} s") from None
    if result.returncode != 0:
        raise unavailable(version, failure_line(result.stderr))


def unavailable(version: str, cause: str) -> DownloadError:
    others = " or ".join(other for other in DOCKER_VERSIONS if other != version)
    return DownloadError(
        f"Docker {version} cannot be downloaded from Debian {SUITES[version]} ({cause}): choose version {others}"
    )
