"""Keeps the logs of tasks after their removal, and saves them as one masked file for each service."""

from __future__ import annotations

import dataclasses
import threading
import time
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from pytest_swarm.analysis.audits.release.quotes import LogLine
from pytest_swarm.analysis.log_errors import numbered_failures
from pytest_swarm.cluster.logs.log_files import LogSource, RawLog, log_files
from pytest_swarm.cluster.logs.log_lines import TIMESTAMP, parse_lines, split_lines, without_statements
from pytest_swarm.cluster.logs.task_logs import LogReader
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded
from swarm_loadgen.ids import without_ids

LOGS_FOLDER = "logs"
READ_SECONDS = 3.0
"""How long to wait for logs that send nothing."""
MAX_READ_SECONDS = 20.0
"""How long to read logs that keep arriving, as they slowly do on an overloaded machine."""
_MAX_LINES = 5000  # per task
_MAX_BYTES = 1024 * 1024  # per task
_FOLLOWED_SIZE = 100
"""How many times those limits a followed log may reach between two calls of `trim`."""
_CONTEXT_LINES = 50  # on each side of a quoted error: a stack trace may precede or follow it
_READERS = 8
_ENGINE_ERROR = "Error grabbing logs: "
"""How a manager reports an unreachable node."""


class LogArchive:
    """The logs stay unmasked in memory until `save`, because a run learns cookies and passwords until its end."""

    def __init__(self) -> None:
        self.named: Callable[[str], str] = str
        """Replaces a generated tag in the label of a task."""
        self._logs: dict[str, RawLog] = {}
        self._quoted: dict[str, dict[LogLine, None]] = {}
        self._final: set[str] = set()
        self._problems: list[str] = []
        self._size = 1
        self._lock = threading.Lock()

    def follow(self, limit_factor: int) -> None:
        """From now on, read only the new lines of each log, and keep them all until `trim`."""
        self._size = _FOLLOWED_SIZE * limit_factor

    def trim(self, but: str | None = None) -> None:
        """Keep only the lines that are saved, `but` all of the sources with this role."""
        with self._lock:
            self._logs = {key: log if log.source.role == but else _bounded(log, 1) for key, log in self._logs.items()}

    def read(
        self, api: Any, sources: Sequence[LogSource], *, is_final: bool = False, seconds: float = READ_SECONDS
    ) -> None:
        """Read these logs now, until they send nothing for `seconds`. The files report what could not be read.

        With `is_final`, the sources are about to be deleted, so they are not read again. Nor is one that has ended.
        """
        timeouts = _Timeouts(seconds)
        followed = self.logs() if self._size > 1 else []
        ends = {log.source.path: int(line.time) for log in followed for line in parse_lines(log.lines[-1:])}

        def read(source: LogSource) -> RawLog:
            return _read(api, source, timeouts, ends.get(source.path, 0), self._size)

        with ThreadPoolExecutor(_READERS, "log-archive") as threads:
            logs = list(threads.map(read, [source for source in sources if source.path not in self._final]))
        self.add(logs)
        with self._lock:
            complete = (log.source for log in logs if not log.error)
            self._final.update(source.path for source in complete if is_final or source.has_ended)

    def add(self, logs: Iterable[RawLog]) -> None:
        """A log replaces the earlier one of its source, unless its read failed before it got as far."""
        with self._lock:
            for log in logs:
                if log.source.path in self._final:
                    continue
                known = self._logs.get(log.source.path, log)
                if self._size > 1 and log is not known and not _skips_lines(known, log):
                    log = _bounded(_continued(known, log), self._size)
                is_behind = log.error and len(log.lines) < len(known.lines)
                self._logs[log.source.path] = dataclasses.replace(known, error=log.error) if is_behind else log

    def add_streamed(self, logs: Iterable[RawLog]) -> None:
        """As `add`, before a read. The lines that a followed log would skip may still be there for that."""
        followed = {log.source.path: log for log in self.logs() if self._size > 1}
        self.add(log for log in logs if not _skips_lines(followed.get(log.source.path, log), log))

    def keep_around(self, path: str, lines: Sequence[LogLine], since: float, until: float) -> None:
        """Save the lines of this period and those around it, even if their log is cut. Call it for a quoted error.

        `lines` are those of the source with this `path`, in the order of their times.
        """
        start = bisect_left(lines, since, key=lambda line: line.time)
        end = bisect_right(lines, until, key=lambda line: line.time)
        around = lines[max(0, start - _CONTEXT_LINES) : end + _CONTEXT_LINES]
        with self._lock:
            self._quoted.setdefault(path, {}).update(dict.fromkeys(around))

    def keep_around_errors(self, path: str, lines: Sequence[LogLine]) -> None:
        """Call `keep_around` for the first error of each kind, where it is not known yet which will be quoted."""
        firsts: dict[str, float] = {}
        for index, failure in numbered_failures([line.text for line in lines]):
            firsts.setdefault(without_ids(failure.text), lines[index].time)
        for moment in firsts.values():
            self.keep_around(path, lines, moment, moment)

    def logs(self) -> list[RawLog]:
        """Return the unmasked log of each task."""
        with self._lock:
            return list(self._logs.values())

    def lines_of(self, service: str) -> list[LogLine]:
        """Return the unmasked lines of a service's own tasks, in the order of their times."""
        with self._lock:
            logs = [
                log for log in self._logs.values() if log.source.spec.get("Name") == service and not log.source.role
            ]
        return parse_lines(line for log in logs for line in log.lines)

    def problems(self) -> list[str]:
        with self._lock:
            return list(self._problems)

    def add_problem(self, problem: str) -> None:
        """Record why the logs of whole services are missing."""
        with self._lock:
            self._problems.append(problem)

    def save(self, results: Path, confidential: Collection[str]) -> str:
        """Write `results/logs/SERVICE.log`. Returns why files are missing, or ""."""
        self.trim()
        with self._lock:
            logs = list(self._logs.values())
            quoted = {path: list(lines) for path, lines in self._quoted.items()}
            problems = self._problems
            self._problems = []
        try:
            files = log_files(logs, set(confidential), quoted, self.named)
            for service, text in files.items():
                (results / LOGS_FOLDER).mkdir(parents=True, exist_ok=True)
                (results / LOGS_FOLDER / f"{service}.log").write_text(text, "utf-8")
        except OSError as error:
            problems.insert(0, one_line(error))
        return problems[0] if problems else ""

    def clear(self) -> None:
        with self._lock:
            self._logs = {}
            self._quoted = {}
            self._final = set()
            self._size = 1
            self._problems = []


def bounded_log(source: LogSource, lines: Sequence[str], *, is_cut: bool = False, error: str = "") -> RawLog:
    """Return as many of the last lines as the archive saves of a task."""
    return _bounded(RawLog(source, lines, is_cut, error), 1)


def _bounded(log: RawLog, size: int) -> RawLog:
    count = used = 0
    while count < min(len(log.lines), _MAX_LINES * size) and used < _MAX_BYTES * size:
        count += 1
        used += len(log.lines[-count])
    kept = log.lines[len(log.lines) - count :]
    return dataclasses.replace(log, lines=kept, is_cut=log.is_cut or count < len(log.lines))


def _skips_lines(known: RawLog, log: RawLog) -> bool:
    """Each line starts with its time."""
    return bool(log.is_cut and log.lines and known.lines) and log.lines[0] > known.lines[-1]


def _continued(known: RawLog, log: RawLog) -> RawLog:
    ending = set(known.lines[-_MAX_LINES:])
    start = min(ending, default="")
    new = [line for line in log.lines if line > start and line not in ending]
    return dataclasses.replace(log, lines=[*known.lines, *new], is_cut=known.is_cut if ending else log.is_cut)


class _Timeouts:
    """The limits that the logs of one read share."""

    def __init__(self, idle_seconds: float) -> None:
        self.idle_seconds = idle_seconds
        self.total_seconds = max(idle_seconds, MAX_READ_SECONDS)
        self.last_arrival = time.monotonic()
        self.deadline = self.last_arrival + self.total_seconds


def _read(api: Any, source: LogSource, timeouts: _Timeouts, since: int, size: int) -> RawLog:
    arrival = time.monotonic()
    if (seconds := timeouts.deadline - arrival) <= 0:
        return RawLog(source, error=f"the other logs took the {timeouts.total_seconds:g} s that all have", is_late=True)
    if arrival - timeouts.last_arrival >= timeouts.idle_seconds:
        return RawLog(source, error=f"the other logs sent nothing for {timeouts.idle_seconds:g} s")
    options = {"timestamps": 1, "tail": _MAX_LINES * size + 1} | ({"since": since} if since else {})
    data = bytearray()
    is_cut = is_late = False
    error = ""
    errors: tuple[type[Exception], ...] = engine_errors()
    try:
        for chunk in LogReader(api, source.path, options, seconds, timeouts.idle_seconds):
            arrival = timeouts.last_arrival = time.monotonic()
            data += chunk
            if len(data) > 2 * _MAX_BYTES * size:
                del data[: -_MAX_BYTES * size]
                is_cut = True
    except DeadlineExceeded:
        error = f"it did not end within {timeouts.total_seconds:g} s"
        is_late = True
    except errors as raised:
        is_idle = time.monotonic() - arrival >= timeouts.idle_seconds
        error = f"it sent nothing for {timeouts.idle_seconds:g} s" if is_idle else one_line(raised)
    lines = split_lines(data.decode(errors="replace"))
    # Half of a line may have half of a secret, which no mask recognises.
    if is_cut:
        lines = lines[1:]
    if error:
        lines = lines[:-1]
    error = error or next((line for line in lines if line.startswith(_ENGINE_ERROR)), "")
    # Any other line without a timestamp is the rest of a long one, which the task's other stream has interrupted.
    lines = without_statements(list(filter(TIMESTAMP.match, lines)))
    return _bounded(RawLog(source, lines, is_cut, error, is_late), size)
