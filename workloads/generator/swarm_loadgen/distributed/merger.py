"""Merges the records of all workers in the order in which their requests ended, as one process writes them. Pure.

A record's `stalled` excuses the service for the time in which the load sent nothing. With workers, that is only the
time in which all of them were stalled at once, so the master sets this field.
"""

from __future__ import annotations

import bisect
import functools
import json
import math
import operator
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from swarm_loadgen.record import ClientRecord

Interval = tuple[float, float]
_finished = operator.attrgetter("finished")


class Line(NamedTuple):
    """A record as JSON, and the name of its file. Workers encode their records, which keeps the master's work small."""

    finished: float
    text: str
    file: str


def encode(record: ClientRecord) -> str:
    """Return the JSON of a record without the stalls of its own process."""
    fields = dict(record.to_json())
    fields.pop("stalled", None)
    return json.dumps(fields, separators=(",", ":"))


class Merger:
    """Holds each line back until every running worker has reported up to its end. Times are on the master's clock."""

    def __init__(self, workers: int) -> None:
        self._reported_until = dict.fromkeys(range(workers), -math.inf)
        self._stalls: dict[int, list[Interval]] = {worker: [] for worker in range(workers)}
        self._stalled = 0.0
        self._lines: list[Line] = []

    def add(self, lines: Iterable[Line]) -> None:
        self._lines += lines

    def advance(self, worker: int, until: float, stalls: Iterable[Interval]) -> None:
        """Note that a worker has reported all of its records and stalls up to `until`."""
        self._reported_until[worker] = until
        self._stalls[worker] += stalls

    def end(self, worker: int) -> None:
        """Stop waiting for a worker after its last report."""
        del self._reported_until[worker]

    def release(self) -> list[Line]:
        """Return the lines that no later report can precede, with their `stalled`."""
        until = min(self._reported_until.values(), default=math.inf)
        self._lines.sort(key=_finished)
        count = bisect.bisect_right(self._lines, until, key=_finished)
        lines = self._lines[:count]
        del self._lines[:count]
        common: list[Interval] = functools.reduce(_overlaps, self._stalls.values()) if self._stalls else []
        if self._stalled or common:
            lines = [_with_stalled(line, self._stalled + _seconds_before(line.finished, common)) for line in lines]
        self._stalled += _seconds_before(until, common)
        self._stalls = {
            worker: [(max(start, until), end) for start, end in self._stalls[worker] if end > until]
            for worker in self._reported_until
        }
        return lines


def _overlaps(first: Sequence[Interval], second: Sequence[Interval]) -> list[Interval]:
    pairs = ((max(span[0], other[0]), min(span[1], other[1])) for span in first for other in second)
    return [(start, end) for start, end in pairs if start < end]


def _seconds_before(moment: float, intervals: Iterable[Interval]) -> float:
    return sum(min(end, moment) - start for start, end in intervals if start < moment)


def _with_stalled(line: Line, seconds: float) -> Line:
    if not seconds:
        return line
    return line._replace(text=f'{line.text.removesuffix("}")},"stalled":{round(seconds, 3)}}}')
