"""Finds images that this machine's processor cannot run, before a cluster boots for them."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from pytest_swarm.host.short_lived import output_of
from pytest_swarm.images.services import Archive, BadImage, Found

if TYPE_CHECKING:
    import docker

_ALSO_RUNS = {"amd64": "386", "arm64": "arm"}
_NAMES_OF_QEMU = {"386": "i386", "amd64": "x86_64", "arm64": "aarch64", "mips64le": "mips64el"}
_EMULATORS = "mount -t binfmt_misc none /mnt && ls /mnt"
"""The kernel tells them only where this is mounted."""


def require_processor(images: Mapping[str, Found], host: docker.DockerClient, node_image: str) -> None:
    """Raise BadImage for the first image that is for another processor and that the kernel does not emulate either."""
    if not images:
        return
    own = str(host.version()["Arch"])
    wanted = {name: _processor_of(image) or own for name, image in images.items()}
    foreign = {name: each for name, each in wanted.items() if each not in (own, _ALSO_RUNS.get(own))}
    emulators = _emulators(host, node_image) if foreign else []
    for name, processor in foreign.items():
        if f"qemu-{_NAMES_OF_QEMU.get(processor, processor)}" not in emulators and "rosetta" not in emulators:
            raise BadImage(
                name,
                f"the image {name} is for {processor}, and this machine is {own}: pull or build it with "
                f"--platform linux/{own}",
            )


def _processor_of(image: Found) -> str:
    """Empty where it is not said: in a mere file system, or at the end of a compressed archive, which takes long."""
    if not isinstance(image, Archive):
        return str(image.attrs.get("Architecture") or "")
    try:
        with tarfile.open(image.path, "r:") as archive:
            (described, *_) = json.loads(_content(archive, "manifest.json"))
            return str(json.loads(_content(archive, described["Config"])).get("architecture", ""))
    except (tarfile.TarError, OSError, KeyError, ValueError, TypeError):
        return ""


def _content(archive: tarfile.TarFile, name: str) -> bytes:
    file = archive.extractfile(name)
    return file.read() if file is not None else b""


def _emulators(host: docker.DockerClient, node_image: str) -> list[str]:
    from docker.errors import ContainerError

    from pytest_swarm.images.node import node_run_options

    rights: dict[str, Any] = {key: node_run_options()[key] for key in ("cap_add", "cap_drop", "security_opt")}
    try:
        return output_of(host, node_image, ["-c", _EMULATORS], entrypoint="sh", **rights).decode().split()
    except ContainerError:  # a kernel that knows no emulators
        return []
