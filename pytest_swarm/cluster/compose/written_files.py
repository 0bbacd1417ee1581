"""Gives a new checkout the files that the old version wrote into its own, as `git pull` on a server keeps them.

This file runs on a node, so it uses only the standard library: python3 -c SOURCE OLD NEW CHANGED.json
The files are hard-linked, so both versions can use one SQLite database.
"""

from __future__ import annotations

import contextlib
import filecmp
import json
import os
import sys
from collections.abc import Collection, Iterator
from pathlib import Path

_SQLITE = b"SQLite format 3\0"
_WAL_VERSION = slice(18, 19)


def share(old: Path, new: Path, changed: Collection[str]) -> list[str]:
    """Link the databases, and the written files that the release has not `changed`.

    Return the databases that cannot be shared: in WAL mode, each folder would get a log of its own.
    """
    unshared = []
    for file in _files(old):
        name = str(file.relative_to(old))
        if name.endswith("-journal"):
            continue
        # The old version still runs, and a file may be a folder in the new one.
        with contextlib.suppress(FileNotFoundError, NotADirectoryError, IsADirectoryError):
            with file.open("rb") as content:
                head = content.read(_WAL_VERSION.stop)
            is_database = head.startswith(_SQLITE)
            is_written = not (new / name).exists() or not filecmp.cmp(file, new / name, shallow=False)
            if is_database and head[_WAL_VERSION] == b"\2":
                if is_written or Path(f"{file}-wal").exists():
                    unshared.append(name)
            elif is_database or (is_written and name not in changed):
                _create_like(file.parent, (new / name).parent)
                (new / name).unlink(missing_ok=True)
                os.link(file, new / name)
    for name in changed:  # so that the old version's build output counts as stale
        if os.path.lexists(new / name):
            os.utime(new / name, follow_symlinks=False)
    return unshared


def _files(root: Path) -> Iterator[Path]:
    for folder, subfolders, names in os.walk(root):
        subfolders[:] = [name for name in subfolders if name != "__pycache__"]
        paths = (Path(folder, name) for name in names)
        yield from (path for path in paths if path.is_file() and not path.is_symlink())


def _create_like(model: Path, folder: Path) -> None:
    if not folder.exists():
        _create_like(model.parent, folder.parent)
        status = model.stat()
        folder.mkdir()
        folder.chmod(status.st_mode)
        os.chown(folder, status.st_uid, status.st_gid)


if __name__ == "__main__":
    old_folder, new_folder, listing = map(Path, sys.argv[1:])
    databases = share(old_folder, new_folder, set(json.loads(listing.read_bytes())))
    sys.stdout.write(f"{json.dumps(databases)}\n")
