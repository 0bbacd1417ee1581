"""Reads what a task has logged, with the time of each line, within bounds on size and time."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Iterable
from typing import Any

from pytest_swarm.analysis.audits.quotes import LogLine
from pytest_swarm.cluster.conditions import parse_timestamp
from pytest_swarm.cluster.logs.statement_lines import without_statements
from pytest_swarm.cluster.logs.task_logs import TIMESTAMP, read_log

_MAX_BYTES = 4 * 1024 * 1024  # per task
_READ_SECONDS = 3.0


def without_timestamp(line: str) -> str:
    """Remove the time that the engine puts before each line."""
    return line[found.end() :] if (found := TIMESTAMP.match(line)) else line


class LogTail:
    """The end of a log whose lines start with the engine's timestamps. They are parsed only on demand."""

    def __init__(self) -> None:
        self.count = 0
        """How many lines were added, including those that were dropped since."""
        self._lines: deque[str] = deque()
        self._size = 0

    def extend(self, lines: Iterable[str]) -> None:
        for line in lines:
            self._lines.append(line)
            self.count += 1
            self._size += len(line)
            while self._size > _MAX_BYTES:
                self._size -= len(self._lines.popleft())

    def raw_lines(self) -> list[str]:
        return list(self._lines)

    def lines(self) -> list[LogLine]:
        """Return the lines in the order of their times."""
        return _parse(self._lines)


def read_lines(api: Any, path: str, count: int, seconds: float, since: float = 0.0) -> list[LogLine]:
    """Return the last lines of each task in a log, through a manager: as many as arrive in time."""
    text = read_log(api, path, {"timestamps": 1, "tail": count, "since": int(since)}, seconds)
    return _parse(without_statements(text.split("\n")))


def read_task_log(api: Any, task_id: str, lines: int) -> list[LogLine]:
    return read_lines(api, f"tasks/{task_id}", lines, _READ_SECONDS)


def _parse(lines: Iterable[str]) -> list[LogLine]:
    parsed = []
    for line in lines:
        if found := TIMESTAMP.match(line):
            with contextlib.suppress(ValueError):
                text = line[found.end() :].rstrip("\r")  # a service with `tty: true` ends its lines with CRLF
                parsed.append(LogLine(parse_timestamp(found[0].strip()), text))
    return sorted(parsed, key=lambda line: line.time)
