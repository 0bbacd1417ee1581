"""Counts the requests of a run and writes its results: a line of JSON for each request, and a summary at the end."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn, Protocol, TypeVar

from swarm_loadgen.config import SUMMARY_FILE
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.share import WHOLE, Share

FLUSH_SECONDS = 0.2
_BATCH = 50
_STDERR = 2
_Result = TypeVar("_Result")


class RequestBudget:
    """Assigns its share of the request numbers up to `limit`, until it is closed. Greenlets need no lock."""

    def __init__(self, limit: int | None, share: Share = WHOLE) -> None:
        self._share = share
        self._limit = None if limit is None else len(share.numbers(limit))
        self._is_closed = self._limit == 0
        self.started = 0
        self.finished = 0

    def take(self) -> int | None:
        """Return the number of the next request, counted from 1, or None if no more are to be sent."""
        if self._is_closed:
            return None
        self.started += 1
        self._is_closed = self._limit is not None and self.started >= self._limit
        return self._share.number(self.started)

    def untaken(self) -> list[int]:
        return [self._share.number(position) for position in range(self.started + 1, self.total + 1)]

    def close(self) -> None:
        self._is_closed = True

    def cancel(self) -> None:
        """Close the budget, and withdraw the requests that have not started, so that they do not count as unsent."""
        self._limit = None
        self.close()

    @property
    def total(self) -> int:
        return self.started if self._limit is None else self._limit

    @property
    def in_flight(self) -> int:
        return self.started - self.finished

    @property
    def is_spent(self) -> bool:
        return self._is_closed and self.in_flight == 0


class RecordSink(Protocol):
    """Where a process puts its records."""

    def write(self, record: ClientRecord) -> None: ...

    def flush(self) -> None: ...

    def close(self) -> None: ...


class RecordFile:
    """Writes JSON lines in batches. A write error ends the process."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._unflushed = 0
        self._stream = _or_abort(path, lambda: path.open("w", encoding="utf-8"))

    def write(self, record: ClientRecord) -> None:
        self.write_line(record.to_json())

    def write_line(self, fields: Mapping[str, Any]) -> None:
        self.write_text(json.dumps(fields, separators=(",", ":")))

    def write_text(self, line: str) -> None:
        _or_abort(self._path, lambda: self._stream.write(line + "\n"))
        self._unflushed += 1
        if self._unflushed >= _BATCH:
            self.flush()

    def flush(self) -> None:
        _or_abort(self._path, self._stream.flush)
        self._unflushed = 0

    def close(self) -> None:
        _or_abort(self._path, self._stream.close)


def write_summary(results: Path, summary: Mapping[str, object]) -> None:
    """Write the summary, whose `requested` is the number of records. A run without this file ended prematurely."""
    write_atomically(results / SUMMARY_FILE, json.dumps(summary))


def write_atomically(path: Path, text: str) -> None:
    """Write a file that the plugin reads as soon as it exists. A write error ends the process."""
    partial = path.with_suffix(".partial")
    _or_abort(path, lambda: partial.write_text(text, encoding="utf-8"))
    _or_abort(path, lambda: partial.rename(path))


def abort(message: str, status: int = 1) -> NoReturn:
    """End the process at once, with the message as its last line. An exception would end only one greenlet."""
    with contextlib.suppress(OSError):
        os.write(_STDERR, f"{message}\n".encode(errors="replace"))
    os._exit(status)


def _or_abort(path: Path, write: Callable[[], _Result]) -> _Result:
    try:
        return write()
    except OSError as error:
        abort(f"cannot write {path}: {error.strerror or error}")
