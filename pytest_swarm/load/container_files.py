"""Packs the files that the load's container needs."""

from __future__ import annotations

import contextlib
import tarfile
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO

FILES_LINK = "/opt/load"
RESULTS_LINK = "/results"
HOME = "/tmp"


@contextlib.contextmanager
def archive_of(files: Mapping[str, Path], links: Mapping[str, str]) -> Iterator[IO[bytes]]:
    """Yield a tar file with the files and then the symbolic links, by their paths in the container."""
    with tempfile.TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w", dereference=True, format=tarfile.GNU_FORMAT) as archive:
            for name in sorted(files.keys() - {"/"}):
                # An unreadable or vanishing file matters only if Locust opens it, which then says so.
                with contextlib.suppress(PermissionError, FileNotFoundError, NotADirectoryError):
                    archive.add(files[name], name, recursive=False, filter=_owned_by_root)
            for path_in_container, target in links.items():
                link = tarfile.TarInfo(path_in_container.lstrip("/"))
                link.type = tarfile.SYMTYPE
                link.linkname = target
                archive.addfile(link)
        file.seek(0)
        yield file


def _owned_by_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """This machine's user ID may not exist on the engine's."""
    member.uid = member.gid = 0
    return member
