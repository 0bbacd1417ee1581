"""Reads the programs of a user's own Docker Engine from a folder, an archive or a local image.

Only known programs are copied, each to a fixed name, so no path in an archive decides where a file is written.
"""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import lzma
import os
import shutil
import tarfile
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path, PurePosixPath
from typing import IO, NamedTuple

import docker
from docker.errors import NotFound

from pytest_swarm.cluster.images.services import has_image
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.folders import staging_folder
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.host.short_lived import short_lived_container
from pytest_swarm.runtime.one_line import one_line

REQUIRED = ("dockerd", "docker-proxy", "containerd", "containerd-shim-runc-v2", "runc")
"""These depend on each other's versions: Docker 29 starts no container with Debian 13's runc."""
OPTIONAL = ("docker", "docker-init")
FOLDER = "usr/local/bin"
"""Where Docker's dind image has the programs. In a node, it precedes the folders of Debian's programs in PATH."""
MAX_BYTES = 2 * 1024**3
MAX_MEMBERS = 10_000
_ELF_MACHINES = {3: "386", 21: "ppc64le", 22: "s390x", 40: "arm", 62: "amd64", 183: "arm64", 243: "riscv64"}


class UnusableDocker(ExpectedError):
    """The nodes cannot run the user's Docker Engine."""

    def __init__(self, source: str, problem: str) -> None:
        super().__init__(f"the nodes cannot run Docker from {source}: {problem}")


class DockerPrograms(NamedTuple):
    """Local files by their path in a node, and a hash of their content."""

    files: dict[str, Path]
    digest: str


@contextlib.contextmanager
def programs_from(source: str, host: docker.DockerClient, note: Callable[[str], None]) -> Iterator[DockerPrograms]:
    """Yield temporary copies of the programs. `note` gets the optional ones that are missing. Raises UnusableDocker."""
    with staging_folder(Owner.current()) as draft:
        _copy(source, host, draft)
        if missing := [name for name in REQUIRED if not (draft / name).exists()]:
            remedy = "add what is missing, or name Docker's static archive or its dind image"
            raise UnusableDocker(source, f"it lacks {', '.join(missing)}; {remedy}")
        if missing := [name for name in OPTIONAL if not (draft / name).exists()]:
            note(f"{source} lacks {' and '.join(missing)}, so the nodes use Debian's")
        programs = [draft / name for name in (*REQUIRED, *OPTIONAL) if name not in missing]
        architecture = host.version()["Arch"]
        digest = hashlib.sha256()
        for program in programs:
            _require_architecture(source, program, architecture)
            program.chmod(0o755)
            with program.open("rb") as content:
                digest.update(program.name.encode() + hashlib.file_digest(content, "sha256").digest())
        yield DockerPrograms({f"{FOLDER}/{program.name}": program for program in programs}, digest.hexdigest())


def _copy(source: str, host: docker.DockerClient, draft: Path) -> None:
    path = Path(os.path.expanduser(source))
    if path.is_dir():
        _copy_from_folder(path, draft)
    elif path.is_file():
        _copy_from_archive(source, path, draft)
    elif source.startswith((".", "/", "~")):
        raise UnusableDocker(source, "there is no such folder or archive; correct the path")
    elif has_image(host, source):
        _copy_from_image(source, host, draft)
    else:
        raise UnusableDocker(source, "there is no such folder, archive or local image; for an image, run docker pull")


def _copy_from_folder(folder: Path, draft: Path) -> None:
    if (folder / "docker").is_dir() and not (folder / "dockerd").exists():  # an unpacked static archive
        folder /= "docker"
    for name in (*REQUIRED, *OPTIONAL):
        if (folder / name).is_file():
            shutil.copyfile(folder / name, draft / name)


def _copy_from_image(image: str, host: docker.DockerClient, draft: Path) -> None:
    packed = draft / "image.tar"
    # The container never starts, but an image without a command needs one.
    with short_lived_container(host, image, ["-"]) as container, packed.open("wb") as file:
        try:
            chunks, _ = container.get_archive(f"/{FOLDER}")
        except NotFound:
            raise UnusableDocker(image, f"it has no /{FOLDER}; name an image such as docker:29-dind") from None
        file.writelines(chunks)
    _copy_from_archive(image, packed, draft)


def _copy_from_archive(source: str, path: Path, draft: Path) -> None:
    """Copy the programs from the archive's folder that has dockerd."""
    try:
        with tarfile.open(path) as archive:
            files = {PurePosixPath(member.name): member for member in _members(source, archive) if not member.isdir()}
            folder = next((name.parent for name in files if name.name == "dockerd"), None)
            for name, member in files.items():
                if name.parent == folder and name.name in (*REQUIRED, *OPTIONAL):
                    with _content(source, archive, member) as content, (draft / name.name).open("wb") as copy:
                        shutil.copyfileobj(content, copy)
    except (tarfile.TarError, EOFError, gzip.BadGzipFile, zlib.error, lzma.LZMAError) as error:
        reason = one_line(str(error).partition(":\n")[0])  # further lines list each compression method
        remedy = "download it again, or name a folder with the programs"
        raise UnusableDocker(source, f"it is not a readable tar archive ({reason}); {remedy}") from None


def _members(source: str, archive: tarfile.TarFile) -> Iterator[tarfile.TarInfo]:
    """Check each header before its content is decompressed."""
    size = 0
    for count, member in enumerate(archive, start=1):
        size += member.size
        if size > MAX_BYTES or count > MAX_MEMBERS:
            limits = f"{MAX_BYTES // 1024**3} GiB or {MAX_MEMBERS:,} files"
            raise UnusableDocker(source, f"it has over {limits}; name a folder with only Docker's programs")
        if member.name.startswith("/") or ".." in member.name.split("/"):
            raise UnusableDocker(source, f"the path {member.name!r} leaves the archive; use an archive that you trust")
        yield member


def _content(source: str, archive: tarfile.TarFile, member: tarfile.TarInfo) -> IO[bytes]:
    with contextlib.suppress(KeyError, RecursionError):  # a link to no member, or a loop of links
        if content := archive.extractfile(member):
            return content
    raise UnusableDocker(source, f"{member.name!r} is neither a file nor a link to one beside it; put the file there")


def _require_architecture(source: str, program: Path, native: str) -> None:
    with program.open("rb") as file:
        header = file.read(20)
    if header.startswith(b"#!"):
        return
    remedy = f"use the programs for linux/{native}"
    if not header.startswith(b"\x7fELF"):
        raise UnusableDocker(source, f"{program.name} is not a Linux program; {remedy}")
    machine = int.from_bytes(header[18:20], "big" if header[5:6] == b"\2" else "little")
    architecture = _ELF_MACHINES.get(machine, "another CPU")
    if architecture != native:
        raise UnusableDocker(source, f"{program.name} is for {architecture}; {remedy}")
