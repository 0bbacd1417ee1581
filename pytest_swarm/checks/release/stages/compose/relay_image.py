"""Obtains the relay's image, which needs only BusyBox, from the machine's package mirror or else the registry."""

from __future__ import annotations

import contextlib
import platform
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.checks.release.stages.compose.files import File, archive_of
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.images.packages import WHEEL_MACHINES
from pytest_swarm.cluster.images.services import has_image
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.host.ownership import LABEL
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker

OWN = "swarm-rollout-relay:2"
OFFICIAL = "busybox:1.37"
_PROGRAMS = ("sh", "nc", "cat", "dd", "sleep", "find", "head")
_DOWNLOAD_SECONDS = 60


def relay_image(client: docker.DockerClient, progress: Callable[[str], None]) -> str:
    """Return the image's name. Raises BadStack."""
    if found := next((image for image in (OWN, OFFICIAL) if has_image(client, image)), None):
        return found
    progress("downloading BusyBox, which relays requests to the stack")
    if WHEEL_MACHINES.get(client.version()["Arch"]) == platform.machine() and (program := _from_debian()):
        links = [File(f"bin/{program}", link="busybox") for program in _PROGRAMS]
        archive = archive_of([File("bin/busybox", program, 0o755), *links])
        repository, _, tag = OWN.partition(":")
        client.api.import_image_from_data(archive, repository=repository, tag=tag, changes=[f"LABEL {LABEL}=relay"])
        return OWN
    try:
        client.images.pull(OFFICIAL)
    except engine_errors() as error:
        raise BadStack(f"the image {OFFICIAL} is needed: pull or load it into the engine ({one_line(error)})") from None
    return OFFICIAL


def _from_debian() -> bytes:
    """Return the BusyBox binary from the package busybox-static, or b"" on failure. Root is not required."""
    if not shutil.which("apt-get"):
        return b""
    script = "apt-get download busybox-static && dpkg-deb --extract busybox-static_*.deb ."
    with tempfile.TemporaryDirectory() as folder, contextlib.suppress(subprocess.SubprocessError):
        options = {"stdin": subprocess.DEVNULL, "capture_output": True, "timeout": _DOWNLOAD_SECONDS}
        subprocess.run(["sh", "-c", script], cwd=folder, check=True, **options)  # type: ignore[call-overload]
        if program := next(Path(folder).glob("**/bin/busybox"), None):
            return program.read_bytes()
    return b""
