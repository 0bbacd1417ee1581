"""Atomic file writes that survive a crash or power loss: a file has its old or its new content. All calls block."""

import os
import stat
from pathlib import Path


def temporary_path(path: Path) -> Path:
    """The temporary file that is renamed to `path`."""
    return path.with_name(path.name + ".draft")


def write_atomically(path: Path, data: bytes, mode: int = 0o600, *, like: os.stat_result | None = None) -> None:
    """Replace the file; once this returns, the new content is durable. Raises `OSError`.

    The file gets the mode and owner of `like`, or else `mode`.
    """
    temporary = temporary_path(path)
    try:
        with os.fdopen(
            os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600 if like else mode), "wb"
        ) as file:
            if like:
                os.fchown(file.fileno(), like.st_uid, like.st_gid)
                os.fchmod(file.fileno(), stat.S_IMODE(like.st_mode))
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    except OSError:
        # A partial temporary file wastes space that other files need.
        temporary.unlink(missing_ok=True)
        raise
    sync_path(path.parent)


def remove(path: Path) -> None:
    """Remove the file durably, if it exists. Raises `OSError`."""
    if path.exists():
        path.unlink()
        sync_path(path.parent)


def sync_path(path: Path) -> None:
    """Fsync a file or a directory. Raises `OSError`."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
