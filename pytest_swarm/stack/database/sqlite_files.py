"""Finds the SQLite files in a container's volumes and bind mounts by their content, and reads copies of them."""

from __future__ import annotations

import functools
import re
import shutil
import sqlite3
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import TypeVar

from pytest_swarm.stack.database import sqlite_copy
from pytest_swarm.stack.database.container_access import Container, TooLarge, Unreadable

MAX_FILES = 50
_MAGIC = "SQLite format 3\0"
_MAX_MEGABYTES = 1024
_SKIPPED_FOLDERS = ("node_modules", ".git", "site-packages", ".mypy_cache")
_LIKELY_NAME = re.compile(r"sqlite|db\d?$|database", re.IGNORECASE)
_FIRST_BYTES = re.compile(rf"==> (.*) <==\n{_MAGIC}")
_Value = TypeVar("_Value")


def data_mounts(container: Container) -> dict[str, str]:
    """Return the source of each mount by its path. A read-only bind mount is configuration, or the host's files."""
    mounts = container.details.get("Mounts") or ()
    wanted = [mount for mount in mounts if mount["Type"] == "volume" or (mount["Type"] == "bind" and mount["RW"])]
    return {mount["Destination"]: mount.get("Source") or mount["Name"] for mount in wanted}


def source_of(container: Container, path: str) -> str:
    """Return a name for a file that is the same in all containers that share it."""
    mounts = data_mounts(container)
    mount = max((mount for mount in mounts if PurePosixPath(path).is_relative_to(mount)), key=len)
    return str(mounts[mount] / PurePosixPath(path).relative_to(mount))


def find_files(container: Container, mounts: Sequence[str]) -> list[str]:
    """Return the paths of the SQLite files, the most likely first. Raises Unreadable."""
    found = _search_inside(container, mounts)
    return sorted(set(_search_archives(container, mounts)) if found is None else found, key=_rank)


def _rank(path: str) -> tuple[bool, int, str]:
    return not _LIKELY_NAME.search(path.rpartition("/")[2]), path.count("/"), path


def _search_inside(container: Container, mounts: Sequence[str]) -> set[str] | None:
    """Search without downloading anything. Returns None if the image lacks `find` or `head`."""
    skipped = [word for name in _SKIPPED_FOLDERS for word in ("-name", name, "-prune", "-o")]
    head = ["head", "-v", "-c", str(len(_MAGIC)), "{}", "+"]
    output = container.run(["find", *mounts, "-xdev", *skipped, "-type", "f", "-size", "+1", "-exec", *head])
    if output.status is None:
        raise TooLarge("its volumes have too many files to search for SQLite files")
    if output.status and not output.text.startswith("==> "):
        return None
    return set(_FIRST_BYTES.findall(output.text))


def _search_archives(container: Container, mounts: Sequence[str]) -> Iterator[str]:
    """The engine cannot list a folder, and an archive cannot skip a file, so this downloads everything."""
    limit = _MAX_MEGABYTES * container.limit_factor
    for mount in mounts:
        with container.archive(mount) as entries:
            for entry, file in entries:
                if entry.offset_data + entry.size > limit << 20:
                    raise TooLarge(f"{mount} is too large to search for SQLite files in an image without find and head")
                if file and file.read(len(_MAGIC)) == _MAGIC.encode():
                    yield str(PurePosixPath(mount).parent / entry.name)


def read_copy(container: Container, path: str, read: Callable[[sqlite3.Connection], _Value]) -> _Value:
    """Apply `read` to a copy of the file. Raises Unreadable."""
    download = functools.partial(_download, container)
    return sqlite_copy.read_copy(path, read, copy=download, stat=container.stat, failure=Unreadable)


def _download(container: Container, path: str, target: Path) -> bool:
    with container.archive(path) as entries:
        entry, file = next(entries, (None, None))
        if entry is None or file is None:
            return False
        if entry.size > (limit := _MAX_MEGABYTES * container.limit_factor) << 20:
            raise TooLarge(f"{path} is larger than {limit} MB")
        with target.open("wb") as copy:
            shutil.copyfileobj(file, copy)
    return True
