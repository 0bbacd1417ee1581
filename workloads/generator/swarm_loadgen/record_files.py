"""Counts the requests of a run and writes its results: a line of JSON for each request, and a summary at the end."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn, TypeVar

from swarm_loadgen.config import SUMMARY_FILE
from swarm_loadgen.record import ClientRecord

FLUSH_SECONDS = 0.2
_BATCH = 50
_STDERR = 2
_Result = TypeVar("_Result")


class RequestBudget:
    """Assigns request numbers, up to `limit` or until it is closed. Greenlets are cooperative, so it needs no lock."""

    def __init__(self, limit: int | None) -> None:
        self._limit = limit
        self._is_closed = False
        self.started = 0
        self.finished = 0

    def take(self) -> int | None:
        """Return the number of the next request, counted from 1, or None if no more are to be sent."""
        if self._is_closed:
            return None
        self.started += 1
        self._is_closed = self._limit is not None and self.started >= self._limit
        return self.started

    def close(self) -> None:
        self._is_closed = True

    @property
    def total(self) -> int:
        return self.started if self._limit is None else self._limit

    @property
    def in_flight(self) -> int:
        return self.started - self.finished

    @property
    def is_spent(self) -> bool:
        return self._is_closed and self.in_flight == 0


class RecordFile:
    """Writes JSON lines in batches. A write error ends the process."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._encode = json.JSONEncoder(separators=(",", ":")).encode
        self._unflushed = 0
        self._stream = _or_abort(path, lambda: path.open("w", encoding="utf-8"))

    def write(self, record: ClientRecord) -> None:
        self.write_line(record.to_json())

    def write_line(self, fields: Mapping[str, Any]) -> None:
        _or_abort(self._path, lambda: self._stream.write(self._encode(fields) + "\n"))
        self._unflushed += 1
        if self._unflushed >= _BATCH:
            self.flush()

    def flush(self) -> None:
        _or_abort(self._path, self._stream.flush)
        self._unflushed = 0

    def close(self) -> None:
        _or_abort(self._path, self._stream.close)


def write_summary(results: Path, requested: int, in_flight: int, **details: object) -> None:
    """Write the summary, with the expected number of records. A run without this file ended prematurely."""
    path = results / SUMMARY_FILE
    text = json.dumps({"requested": requested, "in_flight": in_flight, **details})
    # Written atomically, because the plugin reads the file as soon as it exists.
    partial = path.with_suffix(".partial")
    _or_abort(path, lambda: partial.write_text(text, encoding="utf-8"))
    _or_abort(path, lambda: partial.rename(path))


def abort(message: str) -> NoReturn:
    """End the process at once, with the message as its last line. An exception would end only one greenlet."""
    with contextlib.suppress(OSError):
        os.write(_STDERR, f"{message}\n".encode(errors="replace"))
    os._exit(1)


def _or_abort(path: Path, write: Callable[[], _Result]) -> _Result:
    try:
        return write()
    except OSError as error:
        abort(f"cannot write {path}: {error.strerror or error}")
