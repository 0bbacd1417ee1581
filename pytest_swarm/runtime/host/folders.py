"""Creates local folders that record their owner, so that the cleanup can find them.

A killed process may leave a folder that no container or network refers to yet; the `owner` file identifies it. Only a
kill between creating the folder and writing that file can leave an (empty) folder without an owner.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from pytest_swarm.runtime.host.ownership import PREFIX, Owner, OwnerState, owner_state
from pytest_swarm.runtime.host.writable import add_path_to_disk_full

_OWNER_FILE = "owner"
_SCRATCH_FILE = "scratch"
_CACHE = "pytest-swarm-rollout"


def cache_path() -> Path:
    """Return the path of the cache for everything that can be rebuilt. The folder may not exist yet."""
    if parent := os.environ.get("XDG_CACHE_HOME"):
        return Path(parent) / _CACHE
    try:
        home = Path.home()
    except RuntimeError:  # the user has no passwd entry, as in some containers
        home = Path("/")
    return home / ".cache" / _CACHE


def least_recently_used(files: Iterable[Path], *, kept: int, reserved_seconds: float) -> list[Path]:
    """Return the files of a cache beyond the `kept` latest, except those that another run may still be using."""
    last_used = {}
    for file in files:
        with contextlib.suppress(FileNotFoundError):
            last_used[file] = file.stat().st_mtime
    older = sorted(last_used, key=last_used.__getitem__)[:-kept]
    return [file for file in older if last_used[file] < time.time() - reserved_seconds]


def cache_directory() -> Path:
    """Return the cache folder, creating it if necessary. It is private, because images may contain secrets."""
    directory = cache_path()
    directory.mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(PermissionError):  # it belongs to another user, as a CI's cache volume may
        directory.chmod(0o700)
    return directory


def new_folder(owner: Owner, parent: Path | None = None) -> Path:
    """Create a folder for the owner, by default in the temporary directory."""
    folder = Path(tempfile.mkdtemp(prefix=owner.name_of(""), dir=parent))
    try:
        with add_path_to_disk_full(folder.parent):
            (folder / _OWNER_FILE).write_text(owner.label)
    except OSError:
        shutil.rmtree(folder)
        raise
    return folder


@contextlib.contextmanager
def staging_folder(owner: Owner, parent: Path | None = None) -> Iterator[Path]:
    """Yield a staging folder, and remove it with its remaining contents afterwards."""
    folder = new_folder(owner, parent)
    try:
        with add_path_to_disk_full(folder.parent):
            yield folder
    finally:
        shutil.rmtree(folder)


@contextlib.contextmanager
def scratch_folder() -> Iterator[Path]:
    """Yield a temporary folder for the user's files, and remove those of killed runs, which may hold secrets."""
    for owner, folder in list(owned_folders()):
        # Other folders of a dead process may belong to a cluster that it has kept.
        if (folder / _SCRATCH_FILE).exists() and owner_state(owner) is OwnerState.DEAD:
            shutil.rmtree(folder, ignore_errors=True)  # another run may be removing it too
    with staging_folder(Owner.current()) as folder:
        (folder / _SCRATCH_FILE).touch()
        yield folder


def owned_folders() -> Iterator[tuple[Owner, Path]]:
    """Yield the current user's folders in the temporary directory and the cache, each with its owner."""
    for parent in (Path(tempfile.gettempdir()), cache_path()):
        for file in parent.glob(f"{PREFIX}*/{_OWNER_FILE}"):
            try:
                owner = Owner.parse(file.read_text()) if file.stat().st_uid == os.getuid() else None
            except (OSError, UnicodeDecodeError):
                continue
            if owner is not None and file.parent.name.startswith(owner.name_of("")):
                yield owner, file.parent


def remove_folders(owner: Owner) -> list[Path]:
    """Remove the owner's folders and return their paths. Raises OSError."""
    folders = sorted(folder for folder_owner, folder in owned_folders() if folder_owner == owner)
    for folder in folders:
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(folder)  # another process may be removing it too
    return folders
