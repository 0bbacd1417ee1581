"""Builds the sample service's image as one small `docker import` archive per version.

No registry is needed, because Python is copied from an existing image. The archives are cached under a hash of their
inputs. The versions differ only in the file /version.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import shutil
import tarfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import docker

from pytest_swarm.analysis.sample import NAME as NAME
from pytest_swarm.runtime.host.short_lived import short_lived_container
from pytest_swarm.runtime.one_line import failure_line
from pytest_swarm.sources import ROOT

VERSIONS = ("1", "2")
COMMAND = "/docker-swarm-test"
# `docker import` keeps only files, so the default command must be set again.
IMPORT_CHANGES = (f'CMD ["{COMMAND}"]',)

BUILD_SECONDS = 240
BUILDS_KEPT = 4
PACKED = "/root/image.tar"

SOURCES = tuple(ROOT / "workloads" / "blocking" / name for name in ("server.py", "root_file_system.py"))


class ServiceImageError(Exception):
    """The archives could not be built. The message is one line."""


def build_archives(
    client: docker.DockerClient, python_image: str, cache: Path, labels: dict[str, str], progress: Callable[[str], None]
) -> dict[str, Path]:
    """Return the cached archive of each image by name, building them with the Python of `python_image` if missing."""
    digest = hashlib.sha256(python_image.encode())
    for source in (*SOURCES, Path(__file__)):
        digest.update(source.read_bytes())
    directory = cache / f"{NAME}-{digest.hexdigest()[:16]}"
    archives = {f"{NAME}:{version}": directory / f"{NAME}-{version}.tar.gz" for version in VERSIONS}
    if all(archive.exists() for archive in archives.values()):
        return archives
    progress("packing the sample service's image")
    command = ["python3", "-I", "/tmp/root_file_system.py", "/tmp/server.py", PACKED]
    files = {source.name: source.read_bytes() for source in SOURCES}
    root_file_system = pack(client, python_image, command, files, labels)
    directory.mkdir(parents=True, exist_ok=True)
    for version, archive in zip(VERSIONS, archives.values(), strict=True):
        content = io.BytesIO(root_file_system)
        with tarfile.open(fileobj=content, mode="a") as target:
            add_file(target, "version", f"{version}\n".encode())
        partial = archive.with_suffix(".partial")
        partial.write_bytes(gzip.compress(content.getvalue(), mtime=0))
        partial.rename(archive)
    remove_old_builds(cache, NAME)
    return archives


def pack(
    client: docker.DockerClient,
    image: str,
    command: Sequence[str],
    files: Mapping[str, bytes],
    labels: dict[str, str],
    *,
    network_mode: str = "none",
) -> bytes:
    """Run a command in a container with `files` in /tmp, and return the file at `PACKED`. Raises ServiceImageError."""
    with short_lived_container(
        client, image, entrypoint=list(command), network_mode=network_mode, working_dir="/tmp", labels=labels
    ) as container:
        container.put_archive("/tmp", archive_of(files))
        container.start()
        if container.wait(timeout=BUILD_SECONDS)["StatusCode"] != 0:
            raise ServiceImageError(f"packing failed: {failure_line(container.logs())}")
        chunks, _ = container.get_archive(PACKED)
        with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as outer:
            packed = outer.extractfile(Path(PACKED).name)
            assert packed is not None
            return packed.read()


def archive_of(files: Mapping[str, bytes]) -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as target:
        for name, content in files.items():
            add_file(target, name, content)
    return archive.getvalue()


def add_file(target: tarfile.TarFile, name: str, content: bytes) -> None:
    """Add a file without an owner or a timestamp."""
    member = tarfile.TarInfo(name)
    member.size = len(content)
    member.mode = 0o644
    target.addfile(member, io.BytesIO(content))


def remove_old_builds(cache: Path, name: str) -> None:
    """Remove all but the latest few builds: several checkouts may share the cache."""
    builds = sorted(cache.glob(f"{name}-*"), key=lambda directory: directory.stat().st_mtime)
    for directory in builds[:-BUILDS_KEPT]:
        shutil.rmtree(directory, ignore_errors=True)
