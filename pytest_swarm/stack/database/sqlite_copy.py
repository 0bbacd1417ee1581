"""Reads a consistent copy of a SQLite file. It also runs on a node, so it uses only the standard library.

A reader of the file itself would lock it, and fail the writes of a client without a busy timeout.
"""

from __future__ import annotations

import contextlib
import sqlite3
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

_ATTEMPTS = 3
_Value = TypeVar("_Value")


def read_copy(
    path: str,
    read: Callable[[sqlite3.Connection], _Value],
    *,
    copy: Callable[[str, Path], bool],
    stat: Callable[[str], object],
    failure: type[BaseException],
) -> _Value:
    """Apply `read` to a copy, or raise `failure`. `copy` returns whether a file exists; `stat` changes with a file."""
    problem = "it kept changing"
    for _ in range(_ATTEMPTS):
        with tempfile.TemporaryDirectory(prefix="swarm-sqlite-") as folder:
            before = stat(path)
            if not copy(path, Path(folder, "copy")):
                raise failure(f"{path} is gone")
            # The latest commits are in the write-ahead log, which fits the copy unless a checkpoint came in between.
            if copy(f"{path}-wal", Path(folder, "copy-wal")) and stat(path) != before:
                continue
            try:
                with contextlib.closing(sqlite3.connect(Path(folder, "copy"))) as connection:
                    return read(connection)
            except sqlite3.Error as error:
                problem = str(error)
    raise failure(f"{path} could not be read: {problem}")
