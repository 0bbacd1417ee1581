"""Packs the folders that the load's container needs: the load generator, and that of the user's Locust file."""

from __future__ import annotations

import contextlib
import os
import tarfile
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO

from pytest_swarm.analysis.load_settings.settings import BadLoad

MAX_MEGABYTES = 500
_SKIPPED = frozenset({".git", "node_modules", "__pycache__"})
_SKIPPED_WITH = ("pyvenv.cfg", "conda-meta", "CACHEDIR.TAG")
"""These mark Python environments and caches."""


@contextlib.contextmanager
def archive_of(folders: Mapping[str, Path], links: Mapping[str, str]) -> Iterator[IO[bytes]]:
    """Yield a tar file with the folders and symbolic links, by their paths in the container. Raises BadLoad."""
    with tempfile.TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w") as archive:
            for target, folder in folders.items():
                for path in _contents(folder):
                    # An unreadable or vanishing file matters only if Locust opens it, which then says so.
                    with contextlib.suppress(PermissionError, FileNotFoundError):
                        name = Path(target, path.relative_to(folder))
                        archive.add(path, str(name), recursive=False, filter=_owned_by_root)
            for path_in_container, target in links.items():
                link = tarfile.TarInfo(path_in_container.lstrip("/"))
                link.type = tarfile.SYMTYPE
                link.linkname = target
                archive.addfile(link)
        file.seek(0)
        yield file


def _contents(folder: Path) -> list[Path]:
    paths = []
    size = 0
    for parent, subfolders, files in os.walk(folder):
        subfolders[:] = [name for name in subfolders if not _is_skipped(Path(parent, name))]
        for name in (*subfolders, *files):
            path = Path(parent, name)
            with contextlib.suppress(OSError):
                size += path.lstat().st_size
                paths.append(path)
        if size > MAX_MEGABYTES * 1e6:
            raise BadLoad(
                f"{folder} has more than {MAX_MEGABYTES} MB, too much to copy to the load's container: move the "
                "locustfile, with the files that it needs, to a folder of its own"
            )
    return paths


def _is_skipped(folder: Path) -> bool:
    return folder.name in _SKIPPED or any(os.path.exists(folder / marker) for marker in _SKIPPED_WITH)


def _owned_by_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """This machine's user ID may not exist on the engine's."""
    member.uid = member.gid = 0
    return member
