"""Writes the results of a run: a line of JSON for each request when it ends, and an account at the end."""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
from collections.abc import Mapping
from typing import Any, NoReturn

from swarm_loadgen.record import ClientRecord

_BATCH = 50
_STDERR = 2


class RequestBudget:
    """Hands out the numbers of the requests to all users. Without a `total`, there is no end until it is closed.

    Locust's users never run at the same time, so no lock is needed.
    """

    def __init__(self, total: int | None) -> None:
        self._total = total
        self.started = 0
        self.finished = 0
        self._closed = False

    def take(self) -> int | None:
        """Return the number of the next request, counted from 1, or None if no more are to be sent."""
        if self._closed or self._is_used_up:
            return None
        self.started += 1
        return self.started

    def close(self) -> None:
        """Hand out no more numbers. Requests in flight may finish."""
        self._closed = True

    @property
    def total(self) -> int:
        """How many requests were to be sent. Without a fixed number, how many were started."""
        return self.started if self._total is None else self._total

    @property
    def in_flight(self) -> int:
        return self.started - self.finished

    @property
    def spent(self) -> bool:
        return (self._closed or self._is_used_up) and self.in_flight == 0

    @property
    def _is_used_up(self) -> bool:
        return self._total is not None and self.started >= self._total


class RecordFile:
    """Writes records to a file in batches, one line each. Ends the process if it cannot."""

    def __init__(self, path: pathlib.Path) -> None:
        self._path = path
        self._encode = json.JSONEncoder(separators=(",", ":")).encode
        self._unflushed = 0
        try:
            self._stream = path.open("w", encoding="utf-8")
        except OSError as error:
            _cannot_write(path, error)

    def write(self, record: ClientRecord) -> None:
        self.write_line(record.to_json())

    def write_line(self, fields: Mapping[str, Any]) -> None:
        try:
            self._stream.write(self._encode(fields) + "\n")
        except OSError as error:
            _cannot_write(self._path, error)
        self._unflushed += 1
        if self._unflushed >= _BATCH:
            self.flush()

    def flush(self) -> None:
        try:
            self._stream.flush()
        except OSError as error:
            _cannot_write(self._path, error)
        self._unflushed = 0

    def close(self) -> None:
        try:
            self._stream.close()
        except OSError as error:
            _cannot_write(self._path, error)


def abort(message: str) -> NoReturn:
    """End the process at once, with this as its last line. An exception would end only one greenlet."""
    with contextlib.suppress(OSError):
        os.write(_STDERR, f"{message}\n".encode(errors="replace"))
    os._exit(1)


def _cannot_write(path: pathlib.Path, error: OSError) -> NoReturn:
    abort(f"cannot write {path}: {error.strerror or error}")


def write_account(path: pathlib.Path, budget: RequestBudget) -> None:
    """Write how many records there have to be. Without this file, the run was cut off."""
    account = {
        "requested": budget.total,
        "started": budget.started,
        "finished": budget.finished,
        "in_flight": budget.in_flight,
    }
    # As a whole: it may be read as soon as it is there.
    partial = path.with_suffix(".partial")
    try:
        partial.write_text(json.dumps(account), encoding="utf-8")
        partial.rename(path)
    except OSError as error:
        _cannot_write(path, error)
