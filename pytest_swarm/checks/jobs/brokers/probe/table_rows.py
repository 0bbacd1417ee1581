"""Follows each new row of a table as a job, from successive readings of its last rows. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections import deque
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pytest_swarm.checks.jobs.brokers.probe.job import UNIDENTIFIED, Fate, Job, implies_success

WINDOW_ROWS = 200
MAX_CHANGES = 200
_EMPTY = ("", "0", "f", "false", "null", "[]", "{}")
_ERROR_COLUMN = re.compile(r"error|fail|exception|traceback", re.IGNORECASE)
_FAILED_STATUS = re.compile(r"fail|error|dead|retr(?:y|ied)|discard|abort", re.IGNORECASE)
_STATUS = re.compile(r"[A-Za-z_]{1,20}")
_CLAIMED_SHARE = 0.2
"""The readings miss the claims of short jobs, so this share shows that a row stays while its job runs."""
_OVERTAKEN_SECONDS = 2.0
_TOGETHER_SECONDS = 1.0

Values = Mapping[str, str]
"""The beginning of each value by its column. NULL is empty."""
Reading = Mapping[str, Values]
"""At most `WINDOW_ROWS` rows by their keys, from the last key downwards."""


class Activity(NamedTuple):
    """What has happened to the rows that a table has gained since its first reading."""

    deleted: int
    changes: list[tuple[float, float]]
    """The latest pairs of readings between which such a row was changed or deleted."""


@dataclasses.dataclass
class _Row:
    number: int
    values: Values
    enqueued: float
    fate: Fate = Fate.WAITING
    taken: float = 0.0
    ended: float = 0.0
    is_deleted: bool = False


class TableRows:
    """The rows of one table. `numbers` yields the numbers of the jobs, and ends when the ledger is full."""

    def __init__(self, name: str, first: Reading, numbers: Iterator[int]) -> None:
        self._name = name
        self._numbers = numbers
        self._latest = first
        self._present: dict[str, _Row] = {}
        self._rows: list[_Row] = []
        self._changing: set[str] = set()
        self._changes: deque[tuple[float, float]] = deque(maxlen=MAX_CHANGES)
        self._keeps_some = False
        self.is_full = False

    def add(self, reading: Reading, since: float, now: float) -> None:
        """Add a reading that has ended `now`. The previous one, even if it showed no change, began at `since`."""
        has_changed = False
        is_whole = len(reading) < WINDOW_ROWS
        for key in list(self._present) if is_whole else _within(self._latest, reading):
            if key not in reading and key in self._present:
                self._delete(self._present.pop(key), now)
                has_changed = True
        for key in _within(reading, self._latest):
            if key not in self._latest and key not in self._present:
                self._insert(key, reading[key], since)
        for key, row in self._present.items():
            if key in reading and not row.ended:
                has_changed |= self._update(row, reading[key], now)
        for row in self._present.values():
            if not row.ended:
                self._end_by_status(row, now)
        self._latest = reading
        if has_changed:
            self._changes.append((since, now))

    def end_control(self) -> None:
        """Note whether the workers leave some rows waiting, as they do with jobs that are scheduled for later."""
        overtaken = self._last_taken() - _OVERTAKEN_SECONDS
        self._keeps_some = any(row.fate is Fate.WAITING and row.enqueued < overtaken for row in self._rows)

    def activity(self) -> Activity:
        return Activity(sum(row.is_deleted for row in self._rows), list(self._changes))

    def jobs(self) -> Iterator[Job]:
        shows_ends = self._shows_ends()
        left_until = self._last_taken() + _TOGETHER_SECONDS
        for row in self._rows:
            job = Job(row.number, row.number, self._name, row.fate, row.enqueued, row.taken, row.ended)
            if row.fate is Fate.WAITING:
                yield job._replace(is_delayed=self._keeps_some and row.enqueued <= left_until)
            elif shows_ends or row.fate is Fate.FAILED:
                yield job._replace(consumer=UNIDENTIFIED)
            else:
                yield job._replace(consumer=UNIDENTIFIED, fate=Fate.UNKNOWN, ended=0.0)

    def _shows_ends(self) -> bool:
        """Whether a finished row means a finished job. Some libraries delete the row before they run its job."""
        finished = [row for row in self._rows if row.fate is Fate.FINISHED]
        claimed = sum(row.taken < row.ended or not row.is_deleted for row in finished)
        return claimed > _CLAIMED_SHARE * len(finished)

    def _last_taken(self) -> float:
        """Return when the latest job that a worker has taken was enqueued."""
        return max((row.enqueued for row in self._rows if row.taken), default=0.0)

    def _insert(self, key: str, values: Values, since: float) -> None:
        number = next(self._numbers, None)
        if number is None:
            self.is_full = True
            return
        self._present[key] = _Row(number, values, since)
        self._rows.append(self._present[key])

    def _update(self, row: _Row, values: Values, now: float) -> bool:
        """Return whether the row has changed. A column that a migration adds or drops is no change."""
        changed = {column for column in values.keys() & row.values.keys() if values[column] != row.values[column]}
        row.values = values
        if not changed:
            return False
        self._changing |= changed
        # A further change may be a new claim, after the first worker has put the job back.
        if not (row.taken and self._status_of(row)):
            row.taken = now
        row.fate = Fate.RUNNING
        return True

    def _delete(self, row: _Row, now: float) -> None:
        row.is_deleted = True
        if not row.ended:
            _end(row, Fate.FINISHED, now)

    def _end_by_status(self, row: _Row, now: float) -> None:
        if fate := self._status_of(row):
            _end(row, fate, now)

    def _status_of(self, row: _Row) -> Fate | None:
        """Return the outcome that the row states, by the name or by the value of a column that workers change."""
        filled = {column: row.values[column] for column in self._changing if row.values.get(column, "") not in _EMPTY}
        statuses = [value for value in filled.values() if _STATUS.fullmatch(value)]
        if any(map(_ERROR_COLUMN.search, filled)) or any(map(_FAILED_STATUS.match, statuses)):
            return Fate.FAILED
        if any(implies_success(word, "") for word in (*filled, *statuses)):
            return Fate.FINISHED
        return None


def _end(row: _Row, fate: Fate, now: float) -> None:
    row.fate = fate
    row.taken = row.taken or now
    row.ended = now


def _within(reading: Reading, other: Reading) -> list[str]:
    """Return the reading's keys that the other would show. A full reading hides the rows below its last."""
    keys = list(reading)
    if len(other) < WINDOW_ROWS:
        return keys
    common = [depth for depth, key in enumerate(keys) if key in other]
    return keys[: max(common, default=0)]
