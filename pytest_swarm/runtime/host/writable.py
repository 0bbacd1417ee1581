"""Checks that a folder is writable, and writes files atomically."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path


def write_problem(folder: Path) -> str | None:
    """Return why the folder cannot be created or written to, or None. Call this before slow work that writes there."""
    absolute = folder.absolute()
    nearest = next((candidate for candidate in (absolute, *absolute.parents) if os.path.lexists(candidate)), absolute)
    if not os.path.isdir(nearest):
        return f"{nearest} is not a folder"
    if not os.access(nearest, os.W_OK | os.X_OK):
        return f"this user cannot write to {nearest}"
    return None


def write_atomically(path: Path, text: str) -> None:
    """Write a file. If the disk is full, the previous contents are preserved."""
    new = path.with_name(f"{path.name}.new")
    try:
        with add_path_to_disk_full(path):
            new.write_text(text, encoding="utf-8")
        new.replace(path)
    finally:
        new.unlink(missing_ok=True)


@contextlib.contextmanager
def add_path_to_disk_full(path: Path) -> Iterator[None]:
    """Add the path to a disk-full error: Python includes it only when opening a file fails."""
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT) and error.filename is None:
            error.filename = str(path)
        raise
