"""Follows each new row of a table as a job, from successive readings of its last rows. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import UNIDENTIFIED, Fate, Job, implies_success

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
    is_sparse: bool = False
    """Whether a row lacks its empty columns, as a document does."""


class Activity(NamedTuple):
    """What has happened to the rows that a table has gained since its first reading."""

    added: Sequence[float] = ()
    updated: Sequence[float] = ()
    """When each lost the values that a row keeps while the workers are paused."""
    deleted: int = 0
    held: int = 0
    """How many were added while the workers were paused."""
    drained: int = 0
    """How many of those have been changed or deleted."""
    changes_in_pause: bool = False
    """Whether any row, even an earlier one, was changed or deleted while the workers were paused."""
    changes_later: bool = False
    """Whether the table changed in any way after a pause."""
    shows_outcomes: bool = False
    changed_columns: int = 0
    may_miss_rows: bool = False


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
    is_held: bool = False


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
        self._requested: set[str] = set()
        """The columns that changed while the workers were paused."""
        self._pending: Values | None = None
        self._first_job: int | None = None
        self._is_paused = False
        self._changes_in_pause = False
        self._changes_later = False
        self._keeps_some = False
        self.may_miss_rows = not first.has_newest
        self.is_full = False

    def add(self, reading: LastRows, since: float, now: float) -> None:
        """Add a reading that has ended `now`. The previous one, even if it showed no change, began at `since`."""
        if self._is_paused:
            earlier = self._latest.rows
            self._changes_in_pause |= any(
                reading.rows.get(key) != earlier[key] for key in _within(self._latest, reading)
            )
        elif self._first_job is not None:
            self._changes_later |= reading.rows != self._latest.rows
        for key in list(self._present) if reading.is_whole else _within(self._latest, reading):
            if key not in reading.rows and key in self._present:
                _delete(self._present.pop(key), now)
        for key in _within(reading, self._latest):
            if key not in self._latest.rows and key not in self._present:
                self._begin(key, reading.rows[key], since)
        for key, row in list(self._present.items()):
            row.is_hidden = key not in reading.rows
            if row.fate is Fate.FINISHED:
                row.values = reading.rows.get(key, row.values)
            elif not row.is_hidden:
                self._update(key, reading.rows[key], since, now)
        for row in self._present.values():
            if not row.ended and (fate := self._outcome_of(row)):
                _end(row, fate, now)
        has_overflowed = not reading.is_whole and reading.rows.keys().isdisjoint(self._latest.rows)
        self.may_miss_rows |= has_overflowed or not reading.has_newest
        self._latest = reading

    def note_pause(self, *, is_paused: bool) -> None:
        """Rows from before the first pause are no jobs, because their readings were too rare to show a claim."""
        self._is_paused = is_paused
        if self._first_job is None:
            self._first_job = len(self._rows)

    def lose_sight(self) -> None:
        """Note that the table cannot be read, until the next reading."""
        for row in self._present.values():
            row.is_hidden = True

    def end_control(self) -> None:
        """Note whether the workers leave some rows waiting, as they do with jobs that are scheduled for later."""
        overtaken = self._last_taken() - _OVERTAKEN_SECONDS
        self._keeps_some = any(row.fate is Fate.WAITING and row.enqueued < overtaken for row in self._jobs())
        self._control = [row for row in self._jobs() if row.taken]
        self._pending = self._pending_values()

    def activity(self) -> Activity:
        rows = [row for row in self._rows if row.origin == row.number]
        held = [row for row in rows if row.is_held]
        pending = self._pending or self._pending_values()

        def is_updated(row: _Row, values: Values) -> bool:
            differences = [values.get(column, "") != value for column, value in pending.items()]
            # A finished job's column may return to its first value, as a worker's id does when that worker stops.
            return any(differences) and (all(differences) or row.fate is Fate.FINISHED)

        # A quick job ends before its row is first read.
        done = [row for row in rows if is_updated(row, row.values)]
        updated = [row.enqueued if is_updated(row, row.first) else row.taken for row in done]
        return Activity(
            added=[row.enqueued for row in rows],
            updated=sorted(updated),
            deleted=sum(row.is_deleted for row in rows),
            held=len(held),
            drained=sum(bool(row.taken) for row in held),
            changes_in_pause=self._changes_in_pause,
            changes_later=self._changes_later,
            shows_outcomes=any(row.ended for row in held),
            changed_columns=len(self._changing),
            may_miss_rows=self.may_miss_rows,
        )

    def jobs(self) -> Iterator[Job]:
        shows_ends = self._shows_ends()
        left_until = self._last_taken() + _TOGETHER_SECONDS
        for row in self._jobs():
            job = Job(row.number, row.origin, self._name, row.fate, row.enqueued, row.taken, row.ended)
            job = job._replace(consumer=UNIDENTIFIED if row.taken else "")
            is_unseen = not row.ended and (row.is_hidden or row.is_unclear)
            if is_unseen or not (shows_ends or row.fate is Fate.WAITING or row.fate.is_failure):
                yield job._replace(fate=Fate.UNKNOWN, ended=0.0)
            else:
                is_left = row.fate is Fate.WAITING and self._keeps_some and row.enqueued <= left_until
                yield job._replace(is_delayed=is_left or row.origin != row.number)

    def _jobs(self) -> list[_Row]:
        return self._rows[self._first_job :]

    def _pending_values(self) -> Values:
        """Return the values that all rows had in the pause, and have lost since."""
        held = [row for row in self._rows if row.is_held]
        first = {column: held[0].first.get(column, "") for column in held[0].changed - self._requested} if held else {}
        return {
            column: value
            for column, value in first.items()
            if all(row.first.get(column, "") == value != row.values.get(column, "") for row in held)
        }

    def _shows_ends(self) -> bool:
        """Whether rows end with their jobs. They may be deleted earlier, or stay with a status that is not known."""
        finished = [row for row in self._jobs() if row.fate is Fate.FINISHED]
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
        origin = earlier.origin if earlier else number
        self._present[key] = _Row(number, origin, since, values, values, is_held=self._is_paused and not earlier)
        self._rows.append(self._present[key])

    def _update(self, key: str, values: Values, since: float, now: float) -> None:
        """A column that a migration adds or drops is no change."""
        earlier = self._present[key].values
        columns = values.keys() | earlier.keys() if self._latest.is_sparse else values.keys() & earlier.keys()
        changed = {column for column in columns if values.get(column) != earlier.get(column)}
        if changed and self._present[key].ended:
            self._begin(key, earlier, since)
        if not changed or key not in self._present:
            return
        row = self._present[key]
        row.values = values
        row.changed |= changed
        row.is_unclear = bool(row.taken) or row.origin != row.number
        row.taken = row.taken or now
        row.fate = Fate.RUNNING
        self._changing |= changed
        if self._is_paused:
            self._requested |= changed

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
