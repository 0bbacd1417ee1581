"""Reads what a task has logged, with the time of each line, within bounds on size and time."""

from __future__ import annotations

import contextlib
import re
import time
from collections import deque
from collections.abc import Iterable
from typing import Any

from pytest_swarm.audits.quotes import LogLine
from pytest_swarm.cluster.conditions import parse_timestamp
from pytest_swarm.host.engine_client import engine_errors

_MAX_BYTES = 4 * 1024 * 1024  # per task
_READ_SECONDS = 3.0
_TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z ")
_FRAME_HEADER = re.compile(rb"[\0-\3]\0\0\0(....)", re.DOTALL)


def without_timestamp(line: str) -> str:
    """Remove the time that the engine puts before each line."""
    return line[found.end() :] if (found := _TIMESTAMP.match(line)) else line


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

    def lines(self) -> list[LogLine]:
        """Return the lines in the order of their times."""
        parsed = []
        for line in self._lines:
            if found := _TIMESTAMP.match(line):
                with contextlib.suppress(ValueError):
                    parsed.append(LogLine(parse_timestamp(found[0].strip()), line[found.end() :]))
        return sorted(parsed, key=lambda each: each.time)


def read_task_log(api: Any, task_id: str, lines: int) -> list[LogLine]:
    """Return the last lines of a task's log, through a manager; as many as arrive in time, or none after an error."""
    url = f"{api.base_url}/v{api.api_version}/tasks/{task_id}/logs"
    query = {"stdout": 1, "stderr": 1, "timestamps": 1, "tail": lines}
    data, deadline = bytearray(), time.monotonic() + _READ_SECONDS
    # docker-py has no call for a task's log, and its call for a service's log never times out.
    with contextlib.suppress(*engine_errors()), api.get(url, params=query, stream=True, timeout=_READ_SECONDS) as reply:
        for chunk in reply.iter_content(64 * 1024) if reply.ok else ():
            data += chunk
            if len(data) > _MAX_BYTES or time.monotonic() > deadline:
                break
    tail = LogTail()
    tail.extend(_without_frames(bytes(data)).decode(errors="replace").split("\n"))
    return tail.lines()


def _without_frames(data: bytes) -> bytes:
    """Join the frames of a multiplexed stream. The log of a task with a terminal has none."""
    parts, at = [], 0
    while header := _FRAME_HEADER.match(data, at):
        at = header.end() + int.from_bytes(header[1])
        parts.append(data[header.end() : at])
    return b"".join(parts) if parts else data
