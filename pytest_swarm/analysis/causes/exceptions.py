"""Matches each server error to the exception that a task logged for it, by their times. Pure."""

from __future__ import annotations

import dataclasses
import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.log_errors import numbered_failures, without_message
from swarm_loadgen.ids import without_ids

_LAG_SECONDS = 0.25  # how long after its response an exception may be logged
_SAME_ENDING = 30  # characters; a driver puts its own prefix before the database's message
_OBJECT = re.compile(r"0x[0-9a-f]+|#<.*")  # an address, or Ruby's dump of an object with its values
TaskLogs = Mapping[str, Sequence[tuple[float, str]]]
"""The lines of each task with their times, by task id."""


@dataclasses.dataclass(frozen=True)
class RequestException:
    """What was logged for one request. It has no text, so a recording can keep it."""

    kind: int
    """Equal for repetitions of one exception."""
    tasks: frozenset[str]
    """The ids of the tasks that logged any exception at that time. One of them had the request."""


class _Line(NamedTuple):
    time: float
    task: str
    kind: str


def exception_kind(line: str) -> str:
    """Return what the repetitions of an exception have in common."""
    return without_ids(_OBJECT.sub("", without_message(line)))


def error_ending(line: str) -> str:
    """Return what is left of one error in the logs of an application, its driver and its database."""
    return exception_kind(line)[-_SAME_ENDING:]


def match_exceptions(errors: Sequence[Entry], logs: TaskLogs, untouched_until: float) -> dict[str, RequestException]:
    """Return the exceptions of a service's own error responses, by request id."""
    if not errors:
        return {}
    lines = sorted(_exceptions_in(logs))
    # What the service also logged before the change says nothing about these requests.
    usual = {line.kind for line in lines if line.time < untouched_until}
    lines = [line for line in lines if line.kind not in usual]
    errors = sorted(errors, key=_ended)
    numbers: dict[str, int] = {}
    found = {}
    # Of a chain of exceptions, the last one stays.
    for line in lines:
        if entry := _closest(errors, line):
            tasks = frozenset(other.task for other in _logged_during(entry, lines))
            found[entry.record.request_id] = RequestException(numbers.setdefault(line.kind, len(numbers)), tasks)
    return found


def _exceptions_in(logs: TaskLogs) -> Iterator[_Line]:
    for task, lines in logs.items():
        for index, logged in numbered_failures([text for _, text in lines]):
            if logged.is_exception:
                yield _Line(lines[index][0], task, exception_kind(logged.quote))


def _closest(errors: Sequence[Entry], line: _Line) -> Entry | None:
    """A line belongs to one request, so an error that logs nothing gets no exception from its neighbour."""
    index = bisect_left(errors, line.time, key=_ended)
    possible = [entry for entry in errors[max(index - 1, 0) : index + 1] if _may_have_logged(entry, line)]
    return min(possible, key=lambda entry: abs(_ended(entry) - line.time), default=None)


def _logged_during(entry: Entry, lines: Sequence[_Line]) -> list[_Line]:
    start = bisect_left(lines, entry.record.scheduled, key=lambda line: line.time)
    end = bisect_right(lines, _ended(entry) + _LAG_SECONDS, key=lambda line: line.time)
    return [line for line in lines[start:end] if _may_have_logged(entry, line)]


def _may_have_logged(entry: Entry, line: _Line) -> bool:
    is_in_time = entry.record.scheduled <= line.time <= _ended(entry) + _LAG_SECONDS
    return is_in_time and line.task in (entry.task_ids or (line.task,))


def _ended(entry: Entry) -> float:
    return entry.record.finished
