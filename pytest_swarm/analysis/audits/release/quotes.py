"""Finds the exception behind each group of failed requests, by the time at which a task logged it. Pure.

Few services log a request's id beside an exception, and many requests may be in flight. So several requests of a
group vote for the line that was logged while they failed.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.services import LoggedException
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.log_errors import relevant_line
from pytest_swarm.analysis.loss_groups import groups_with_entries
from swarm_loadgen.ids import without_ids

_USUAL_SECONDS = 5.0  # earlier lines may be from the start of the stack, when its database was not ready
_MAX_GROUPS = 10
_MAX_VOTERS = 30
_MAX_LINES = 400  # per request and task
_LAGS_SECONDS = (0.005, 0.25, 1.0)  # how long after the response a line may be logged; the closest match wins
_BURST_SECONDS = 0.002  # lines that follow each other this closely belong to one stack trace


class LogLine(NamedTuple):
    time: float
    text: str


class TaskLog(NamedTuple):
    """A task's name and image, and its lines in the order of their times."""

    name: str
    version: str
    lines: Sequence[LogLine]


class Quote(NamedTuple):
    """An exception, and the period of the task's log in which it was found."""

    exception: LoggedException
    task_id: str
    since: float
    until: float


class _Vote(NamedTuple):
    task_id: str
    line: str
    window: Sequence[LogLine]


def may_have_exception(entry: Entry) -> bool:
    """Whether a lost request got as far as a server."""
    return entry.record.stage != "connect"


def quote_exceptions(
    losses: Sequence[Entry], began: float, logs: Mapping[str, TaskLog], redact: Callable[[str], str]
) -> Iterator[Quote]:
    """Yield a line for each of the largest groups of losses, and each version that logged one.

    `began` is when the change started, and `logs` are keyed by task id.
    """
    if all(loss.record.scheduled >= began for loss in losses):
        # What the service also logged while all requests succeeded explains nothing.
        since = began - _USUAL_SECONDS
        earlier = {without_ids(line.text) for log in logs.values() for line in log.lines if since <= line.time < began}
        logs = {task: log._replace(lines=_without(earlier, log.lines)) for task, log in logs.items()}
    for group, entries in groups_with_entries(filter(may_have_exception, losses))[:_MAX_GROUPS]:
        voters = entries[:: math.ceil(len(entries) / _MAX_VOTERS)]
        votes: dict[str, dict[str, list[_Vote]]] = defaultdict(lambda: defaultdict(list))
        for entry in voters:
            for vote in _logged_during(entry, logs, redact):
                votes[logs[vote.task_id].version][without_ids(vote.line)].append(vote)
        for version, lines in votes.items():
            task_id, line, window = max(lines.values(), key=len)[0]
            task = logs[task_id].name
            exception = LoggedException(requests=group.what, count=group.count, version=version, task=task, line=line)
            yield Quote(exception, task_id, window[0].time, window[-1].time)


def _without(known: set[str], lines: Sequence[LogLine]) -> Sequence[LogLine]:
    # The parts of a stack trace are the same for many exceptions.
    return [line for line in lines if line.text.startswith((" ", "Traceback")) or without_ids(line.text) not in known]


def _logged_during(entry: Entry, logs: Mapping[str, TaskLog], redact: Callable[[str], str]) -> list[_Vote]:
    """Search the log of the request's task or, if that is unknown, of all tasks."""
    record = entry.record
    candidates = [task for task in entry.task_ids if task in logs] if entry.task_ids else list(logs)
    for lag in _LAGS_SECONDS:
        votes = []
        for task in candidates:
            window = _window(logs[task].lines, record.scheduled, record.finished + lag)
            if window and (quoted := relevant_line([line.text for line in window], redact)):
                votes.append(_Vote(task, quoted, window))
        if votes:
            return votes
    return []


def _window(lines: Sequence[LogLine], since: float, until: float) -> Sequence[LogLine]:
    start = bisect_left(lines, since, key=lambda line: line.time)
    end = bisect_right(lines, until, key=lambda line: line.time)
    limit = min(len(lines), end + _MAX_LINES // 2)
    while start < end < limit and lines[end].time - lines[end - 1].time < _BURST_SECONDS:
        end += 1
    return lines[max(start, end - _MAX_LINES) : end]
