"""Keeps two sessions from writing to one report folder, where each would remove the other's records."""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.host.writable import write_problem


@contextlib.contextmanager
def exclusive(folder: Path | None, option: str) -> Iterator[None]:
    """Lock the folder during the block. Raises UsageError. The session itself reports a folder that is not writable."""
    with contextlib.ExitStack() as resources:
        if folder is not None and write_problem(folder) is None:
            is_new = not folder.exists()
            folder.mkdir(parents=True, exist_ok=True)
            lock = os.open(folder, os.O_RDONLY)
            resources.callback(os.close, lock)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise UsageError(f"another session is writing to {folder}: wait for it, or change {option}") from None
            if is_new:
                resources.callback(_remove_if_empty, folder)
        yield


def _remove_if_empty(folder: Path) -> None:
    with contextlib.suppress(OSError):
        folder.rmdir()
