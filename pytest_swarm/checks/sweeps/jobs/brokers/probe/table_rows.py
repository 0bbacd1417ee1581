"""Follows each new row of a table as a job, from successive readings of its last rows. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections import deque
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pytest_swarm.checks.sweeps.jobs.brokers.probe.job import UNIDENTIFIED, Fate, Job, implies_success

_MAX_CHANGES = 200
_EMPTY = ("", "0", "f", "false", "null", "[]", "{}")
_FAILED_COLUMN = re.compile(r"fail|discard", re.IGNORECASE)
_ERROR_COLUMN = re.compile(r"error|exception|traceback", re.IGNORECASE)
_FAILED_STATUS = re.compile(r"fail|error|dead|discard|abort", re.IGNORECASE)
_RETRY_STATUS = re.compile(r"retr(?:y|ied)", re.IGNORECASE)
_STATUS = re.compile(r"[A-Za-z_]{1,20}")
_CLAIMED_SHARE = 0.2
"""The readings miss the claims of short jobs, so this share shows that a row stays while its job runs."""
_OVERTAKEN_SECONDS = 2.0
_TOGETHER_SECONDS = 1.0

Values = Mapping[str, str]
"""The beginning of each value by its column. NULL is empty."""


class LastRows(NamedTuple):
    """One reading of a table."""

    rows: Mapping[str, Values]
    """The rows by their keys, from the last key downwards."""
    is_whole: bool
    has_newest: bool = True
    """Whether a new row would be among them, which is not certain in a part of a table with random keys."""


class Activity(NamedTuple):
    """What has happened to the rows that a table has gained since its first reading."""

    deleted: int
    changes: list[tuple[float, float]]
    """The latest pairs of readings between which such a row was changed or deleted."""
    additions: list[tuple[float, float]]
    """The same for added rows."""
    changed_columns: int


@dataclasses.dataclass
class _Row:
    """One delivery of a row's job."""

    number: int
    origin: int
    enqueued: float
    first: Values
    values: Values
    fate: Fate = Fate.WAITING
    taken: float = 0.0
    ended: float = 0.0
    changed: set[str] = dataclasses.field(default_factory=set)
    is_unclear: bool = False
    """Whether the row has changed again after its claim, which may be a heartbeat as well as the job's end."""
    is_hidden: bool = False
    is_deleted: bool = False


class TableRows:
    """The rows of one table. `numbers` yields the numbers of the jobs, and ends when the ledger is full."""

    def __init__(self, name: str, first: LastRows, numbers: Iterator[int]) -> None:
        self._name = name
        self._numbers = numbers
        self._latest = first
        self._present: dict[str, _Row] = {}
        self._rows: list[_Row] = []
        self._control: list[_Row] = []
        self._changing: set[str] = set()
        self._changes: deque[tuple[float, float]] = deque(maxlen=_MAX_CHANGES)
        self._additions: deque[tuple[float, float]] = deque(maxlen=_MAX_CHANGES)
        self._keeps_some = False
        self.may_miss_rows = not first.has_newest
        self.is_full = False

    def add(self, reading: LastRows, since: float, now: float) -> None:
        """Add a reading that has ended `now`. The previous one, even if it showed no change, began at `since`."""
        has_changed = False
        for key in list(self._present) if reading.is_whole else _within(self._latest, reading):
            if key not in reading.rows and key in self._present:
                _delete(self._present.pop(key), now)
                has_changed = True
        for key in _within(reading, self._latest):
            if key not in self._latest.rows and key not in self._present:
                self._begin(key, reading.rows[key], since)
                self._additions.append((since, now))
        for key, row in list(self._present.items()):
            row.is_hidden = key not in reading.rows
            if not row.is_hidden and row.fate is not Fate.FINISHED:
                has_changed |= self._update(key, reading.rows[key], since, now)
        for row in self._present.values():
            if not row.ended and (fate := self._outcome_of(row)):
                _end(row, fate, now)
        self._latest = reading
        self.may_miss_rows |= not reading.has_newest
        if has_changed:
            self._changes.append((since, now))

    def lose_sight(self) -> None:
        """Note that the table cannot be read, until the next reading."""
        for row in self._present.values():
            row.is_hidden = True

    def end_control(self) -> None:
        """Note whether the workers leave some rows waiting, as they do with jobs that are scheduled for later."""
        overtaken = self._last_taken() - _OVERTAKEN_SECONDS
        self._keeps_some = any(row.fate is Fate.WAITING and row.enqueued < overtaken for row in self._rows)
        self._control = [row for row in self._rows if row.taken]

    def activity(self) -> Activity:
        deleted = sum(row.is_deleted for row in self._rows)
        return Activity(deleted, list(self._changes), list(self._additions), len(self._changing))

    def jobs(self) -> Iterator[Job]:
        shows_ends = self._shows_ends()
        left_until = self._last_taken() + _TOGETHER_SECONDS
        for row in self._rows:
            job = Job(row.number, row.origin, self._name, row.fate, row.enqueued, row.taken, row.ended)
            job = job._replace(consumer=UNIDENTIFIED if row.taken else "")
            is_unseen = not row.ended and (row.is_hidden or row.is_unclear)
            if is_unseen or not (shows_ends or row.fate is Fate.WAITING or row.fate.is_failure):
                yield job._replace(fate=Fate.UNKNOWN, ended=0.0)
            else:
                is_left = row.fate is Fate.WAITING and self._keeps_some and row.enqueued <= left_until
                yield job._replace(is_delayed=is_left or row.origin != row.number)

    def _shows_ends(self) -> bool:
        """Whether rows end with their jobs. They may be deleted earlier, or stay with a status that is not known."""
        finished = [row for row in self._rows if row.fate is Fate.FINISHED]
        claimed = sum(row.taken < row.ended or not row.is_deleted for row in finished)
        return claimed > _CLAIMED_SHARE * len(finished) and all(row.ended for row in self._control)

    def _last_taken(self) -> float:
        """Return when the latest job that a worker has taken was enqueued."""
        return max((row.enqueued for row in self._rows if row.taken), default=0.0)

    def _begin(self, key: str, values: Values, since: float) -> None:
        """Begin the first delivery of a row, or the next."""
        earlier = self._present.pop(key, None)
        number = next(self._numbers, None)
        if number is None:
            self.is_full = True
            return
        self._present[key] = _Row(number, earlier.origin if earlier else number, since, values, values)
        self._rows.append(self._present[key])

    def _update(self, key: str, values: Values, since: float, now: float) -> bool:
        """Return whether the row has changed. A column that a migration adds or drops is no change."""
        earlier = self._present[key].values
        changed = {column for column in values.keys() & earlier.keys() if values[column] != earlier[column]}
        if changed and self._present[key].ended:
            self._begin(key, earlier, since)
        if not changed or key not in self._present:
            return False
        row = self._present[key]
        row.values = values
        row.changed |= changed
        row.is_unclear = bool(row.taken) or row.origin != row.number
        row.taken = row.taken or now
        row.fate = Fate.RUNNING
        self._changing |= changed
        return True

    def _outcome_of(self, row: _Row) -> Fate | None:
        """Return the outcome that the row states, by the name or by the value of a column that workers change."""
        # A first delivery may have ended before its first reading, whereas a retry still has the earlier error.
        columns = self._changing if row.origin == row.number else row.changed
        filled = {column: row.values[column] for column in columns if row.values.get(column, "") not in _EMPTY}
        statuses = [value for value in filled.values() if _STATUS.fullmatch(value)]
        if any(map(_FAILED_COLUMN.search, filled)) or any(map(_FAILED_STATUS.match, statuses)):
            return Fate.FAILED
        if any(map(_ERROR_COLUMN.search, filled)) or any(map(_RETRY_STATUS.match, statuses)):
            return Fate.RETRIED
        if any(implies_success(word, "") for word in (*filled, *statuses)):
            return Fate.FINISHED
        is_released = any(row.values.get(column) == row.first.get(column) for column in row.changed)
        return Fate.RETURNED if is_released else None


def _end(row: _Row, fate: Fate, now: float) -> None:
    row.fate = fate
    row.taken = row.taken or now
    row.ended = now


def _delete(row: _Row, now: float) -> None:
    row.is_deleted = True
    if not row.ended:
        _end(row, Fate.FINISHED, now)


def _within(reading: LastRows, other: LastRows) -> list[str]:
    """Return the reading's keys that the other would show. A partial reading hides the rows below its last."""
    keys = list(reading.rows)
    if other.is_whole:
        return keys
    common = [depth for depth, key in enumerate(keys) if key in other.rows]
    return keys[: max(common, default=0)]
