"""Writing to this machine's disk: whether a folder can be written, and files that are written whole or not at all."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path


def write_problem(folder: Path) -> str | None:
    """Say what keeps this user from writing there, or from making the folder; None when nothing does.

    To be asked before anything slow begins whose results would go there.
    """
    absolute = folder.absolute()
    nearest = next((each for each in (absolute, *absolute.parents) if os.path.lexists(each)), absolute)
    if not os.path.isdir(nearest):
        return f"{nearest} is no folder"
    if not os.access(nearest, os.W_OK | os.X_OK):
        return f"this user cannot write to {nearest}"
    return None


def write_atomically(path: Path, text: str) -> None:
    """Write a file. On a full disk an earlier one stays as it was."""
    new = path.with_name(f"{path.name}.new")
    try:
        with naming_full_disk(path):
            new.write_text(text, encoding="utf-8")
        new.replace(path)
    finally:
        new.unlink(missing_ok=True)


@contextlib.contextmanager
def naming_full_disk(path: Path) -> Iterator[None]:
    """Name the path in the error of a write: Python does so only when a file cannot be opened."""
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT) and error.filename is None:
            error.filename = str(path)
        raise
