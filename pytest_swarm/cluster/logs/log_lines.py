"""Parses a log that was read with the option `timestamps`, which puts the engine's time before each line. Pure."""

from __future__ import annotations

import contextlib
import datetime
import itertools
import re
from collections import deque
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.audits.release.quotes import LogLine

TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z ")
MARK = "{sql "
PREFIX = f"%m [%p] {MARK}%h,%d}} "
"""PostgreSQL's `log_line_prefix` while `skew` has it log its statements."""
_MARKED = re.compile(re.escape(MARK) + r"[^,]*,.*?\} (?=(LOG:|DETAIL:|STATEMENT:)?)")
_CONTINUED = re.compile(r"\S+ \t")
_MAX_TAIL_BYTES = 4 * 1024 * 1024


def split_lines(text: str) -> list[str]:
    """Return the lines without their endings, which are CRLF for a service with `tty: true`."""
    return [_rejoined(line.rstrip("\r")) for line in text.split("\n")]


def _rejoined(line: str) -> str:
    """The engine repeats the timestamp within a long line. No mask would recognise a secret that it divides."""
    found = TIMESTAMP.match(line)
    return found[0] + line.replace(found[0], "") if found else line


def without_timestamp(line: str) -> str:
    found = TIMESTAMP.match(line)
    return line[found.end() :] if found else line


def with_timestamp(line: LogLine) -> str:
    """Return a parsed line as the engine wrote it, to the microsecond."""
    moment = datetime.datetime.fromtimestamp(line.time, datetime.UTC)
    return f"{moment:%Y-%m-%dT%H:%M:%S.%f}000Z {line.text}"


def parse_lines(lines: Iterable[str]) -> list[LogLine]:
    """Return the lines that have a timestamp, in the order of their times."""
    parsed = []
    for line in lines:
        if found := TIMESTAMP.match(line):
            with contextlib.suppress(ValueError):
                moment = datetime.datetime.fromisoformat(found[0].strip())
                parsed.append(LogLine(moment.timestamp(), line[found.end() :]))
    return sorted(parsed, key=lambda line: line.time)


def without_statements(lines: Sequence[str]) -> list[str]:
    """Remove what PostgreSQL logs only for `skew`. Errors stay, as they would have been logged anyway."""
    if not any(MARK in line for line in lines):
        return list(lines)
    # The end of a log may begin within a statement, and even within a long line.
    second = next(itertools.dropwhile(_CONTINUED.match, lines[1:]), "")
    is_hidden = MARK not in lines[0] and MARK in second
    if is_hidden:
        lines = lines[1:]
    kept = []
    for line in lines:
        if not _CONTINUED.match(line):
            found = _MARKED.search(line)
            is_hidden = bool(found and found[1])
        if not is_hidden:
            kept.append(_MARKED.sub("", line, count=1))
    return kept


class LogTail:
    """The end of one task's log, from `split_lines`. The lines are parsed only on demand."""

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
            while self._size > _MAX_TAIL_BYTES:
                self._size -= len(self._lines.popleft())

    def raw_lines(self) -> list[str]:
        return list(self._lines)

    def lines(self) -> list[LogLine]:
        """Return the lines in the order of their times."""
        return parse_lines(self._lines)
