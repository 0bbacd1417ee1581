"""Rejects images that this machine's CPU cannot run, before a cluster boots for them."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.images.services import Archive, BadImage, Found
from pytest_swarm.runtime.host.short_lived import output_of

if TYPE_CHECKING:
    import docker

_ALSO_RUNS = {"amd64": "386", "arm64": "arm"}
_QEMU_NAMES = {"386": "i386", "amd64": "x86_64", "arm64": "aarch64", "mips64le": "mips64el"}
_LIST_EMULATORS = "mount -t binfmt_misc none /mnt && ls /mnt"
"""The kernel lists its emulators only in a mounted binfmt_misc."""


def require_architecture(images: Mapping[str, Found], host: docker.DockerClient, node_image: str) -> None:
    """Raise BadImage for the first image whose CPU architecture is neither native nor emulated."""
    if not images:
        return
    native = str(host.version()["Arch"])
    required = {name: _architecture_of(image) or native for name, image in images.items()}
    foreign = {
        name: architecture
        for name, architecture in required.items()
        if architecture not in (native, _ALSO_RUNS.get(native))
    }
    emulators = _emulators(host, node_image) if foreign else []
    for name, architecture in foreign.items():
        cpu = _QEMU_NAMES.get(architecture, architecture)
        if {f"qemu-{cpu}", cpu, "rosetta"}.isdisjoint(emulators):  # Docker Desktop names QEMU's entry after the CPU
            problem = f"the image {name} is for {architecture}, but this machine is {native}"
            raise BadImage(name, f"{problem}: pull or build it with --platform linux/{native}")


def _architecture_of(image: Found) -> str:
    """Empty if unknown: a plain file system has none, and searching a compressed archive takes too long."""
    if not isinstance(image, Archive):
        return str(image.attrs.get("Architecture") or "")
    try:
        with tarfile.open(image.path, "r:") as archive:
            (manifest, *_) = json.loads(_content(archive, "manifest.json"))
            return str(json.loads(_content(archive, manifest["Config"])).get("architecture", ""))
    except (tarfile.TarError, OSError, KeyError, ValueError, TypeError):
        return ""


def _content(archive: tarfile.TarFile, name: str) -> bytes:
    file = archive.extractfile(name)
    return file.read() if file is not None else b""


def _emulators(host: docker.DockerClient, node_image: str) -> list[str]:
    from docker.errors import ContainerError

    from pytest_swarm.cluster.images.node import node_run_options

    options = node_run_options(host)
    privileges: dict[str, Any] = {key: options[key] for key in ("cap_add", "cap_drop", "security_opt")}
    try:
        return output_of(host, node_image, ["-c", _LIST_EMULATORS], entrypoint="sh", **privileges).decode().split()
    except ContainerError:  # the kernel has no binfmt_misc
        return []
