"""Follows rows by their keys through a release, and finds those that a step deleted, replaced or left behind. Pure.

A *reading* has the windows of every table at one time. The time between two readings is either a step of the release,
or *steady*: then only the load and the application's own jobs change the tables, which shows what is usual.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.schema import MAX_ROWS, StrandedRows, VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.key_windows import WINDOW_ROWS, Window
from pytest_swarm.checks.schema.row_counts import Count, Counts, TableName

_FEW_ROWS = 10
"""A table of schema versions, or of running workers, exchanges fewer rows than this in every release."""
_USUAL_FACTOR = 3
"""A step lasts longer than the steady times, so it may lose this many times the usual rows."""
_REPLACED_SHARE = 0.8
"""If fewer rows have changed in most of their columns, they were edited, and their keys were not reused."""


class Reading(NamedTuple):
    counts: Counts
    step: State | None = None
    """The step that has ended since the previous reading, if any."""


def vanished_rows(service: str, readings: Sequence[Reading]) -> Iterator[VanishedRows]:
    """Yield the tables from which a step has taken more rows than the steady times explain."""
    usual = Counter[TableName]()
    for before, after in itertools.pairwise(readings):
        for name in before.counts.keys() & after.counts.keys() if after.step is None else ():
            usual[name] += _count_gone(name, before.counts, after.counts, settled=None)
    for number, (before, after) in enumerate(itertools.pairwise(readings)):
        earlier = readings[max(number - 1, 0)].counts
        # A dropped table is left to the comparison of the schemas.
        for name in sorted(before.counts.keys() & after.counts.keys()) if after.step else ():
            had = before.counts[name].rows or 0
            has = after.counts[name].rows or 0
            gone = _count_gone(name, before.counts, after.counts, settled=earlier.get(name))
            is_routine = usual[name] > 0 or has >= had
            if gone >= (max(_FEW_ROWS, _USUAL_FACTOR * usual[name]) if is_routine else 1):
                assert after.step is not None
                database, table = name
                yield VanishedRows(
                    service=service, database=database, table=table, before=had, after=has, step=after.step, gone=gone
                )


def stranded_rows(service: str, readings: Sequence[Reading]) -> Iterator[StrandedRows]:
    """Yield the tables that the old version wrote to after a migration, and that another table has superseded."""
    steps = [reading.step for reading in readings]
    if State.MIGRATION not in steps or State.UPDATE not in steps[steps.index(State.MIGRATION) :]:
        return
    migration = steps.index(State.MIGRATION)
    update = steps.index(State.UPDATE, migration)
    on_new = list(itertools.takewhile(lambda reading: reading.step is None, readings[update + 1 :]))
    if not on_new:
        return
    original = readings[0].counts
    migrated = readings[migration].counts
    updated = readings[update].counts
    last = on_new[-1].counts
    successors = [name for name in last if name not in original and _added(name, updated, last)]
    for name in sorted(original.keys() & migrated.keys() & updated.keys() & last.keys()):
        written = _added(name, migrated, updated)
        is_abandoned = _rows_of(updated[name]) == _rows_of(last[name])
        # The migration has copied its rows there.
        copies = [other for other in successors if _moved(_rows_of(migrated[name]), [migrated.get(other)])]
        if is_abandoned and copies and (left := written.keys() - _moved(written, [last[copies[0]]])):
            database, table = name
            yield StrandedRows(service=service, database=database, table=table, rows=len(left), successor=copies[0][1])


def _count_gone(name: TableName, before: Counts, after: Counts, settled: Count | None) -> int:
    """Count the rows that are neither in their table nor in another. Only those that `settled` had already count."""
    old = before[name]
    new = after[name]
    if old.rows is None or new.rows is None:
        return 0
    others = [count for other, count in after.items() if other != name]
    if old.windows is None or new.windows is None or old.key != new.key:
        had = min(old.rows, settled.rows or 0) if settled else old.rows
        archived = sum(count.rows or 0 for other, count in after.items() if _is_archive(other, count, old, before))
        return max(had - new.rows - archived, 0)
    rows = _rows_of(old)
    gone = {key: rows[key] for key in _missing(old, new) | _replaced(rows, _rows_of(new))}
    if settled is not None and settled.windows is not None and settled.key == old.key:
        # A row that has only just appeared may be a job.
        earlier = _rows_of(settled)
        gone = {key: values for key, values in gone.items() if key in earlier}
    return len(gone.keys() - _moved(gone, others))


def _is_archive(name: TableName, count: Count, original: Count, before: Counts) -> bool:
    return name not in before and set(count.columns) == set(original.columns)


def _rows_of(count: Count | None) -> Window:
    windows = count.windows if count else None
    return {key: values for window in windows or () for key, values in window.items()}


def _added(name: TableName, before: Counts, after: Counts) -> Window:
    known = _rows_of(before.get(name))
    return {key: values for key, values in _rows_of(after.get(name)).items() if key not in known}


def _missing(old: Count, new: Count) -> set[str]:
    """Return the keys that the table has certainly lost. New rows may have pushed others out of a window."""
    assert old.windows is not None
    assert new.windows is not None
    present = _rows_of(new)
    is_whole = len(present) < WINDOW_ROWS * len(new.windows)
    missing: set[str] = set()
    for end, window in enumerate(old.windows):
        keys = list(window)
        if not is_whole:
            same_end = new.windows[min(end, len(new.windows) - 1)]
            keys = keys[: _depth_seen(keys, same_end, old, new, is_first_end=not end)]
        missing.update(key for key in keys if key not in present)
    return missing


def _depth_seen(keys: Sequence[str], window: Collection[str], old: Count, new: Count, *, is_first_end: bool) -> int:
    """Return how many of an earlier window's keys lie within the range of this window."""
    if depths := [depth for depth, key in enumerate(keys) if key in window]:
        return depths[-1]
    if (new.rows or 0) >= MAX_ROWS:
        # The growth is unknown. Most tables grow at their last end.
        return len(keys) if is_first_end else 0
    return len(keys) if (new.rows or 0) - (old.rows or 0) < WINDOW_ROWS else 0


def _replaced(old: Window, new: Window) -> set[str]:
    """Return the keys that now belong to other rows, as after a table was emptied and its counter reset."""
    kept = old.keys() & new.keys()
    replaced = {key for key in kept if _is_another_row(old[key], new[key])}
    return replaced if len(replaced) >= _REPLACED_SHARE * len(kept) else set()


def _moved(rows: Window, tables: Sequence[Count | None]) -> set[str]:
    """Return the keys of these rows that one of the tables has, with most of their values."""
    moved: set[str] = set()
    for other in map(_rows_of, tables) if rows else ():
        moved.update(key for key in rows.keys() & other.keys() if _is_copy(rows[key], other[key]))
    return moved


def _is_copy(row: Mapping[str, str], other: Mapping[str, str]) -> bool:
    return sum(other.get(column) == value for column, value in row.items()) > len(row) / 2


def _is_another_row(row: Mapping[str, str], other: Mapping[str, str]) -> bool:
    """Whether most columns differ. A backfill may change a row's only column, so that takes two."""
    common = row.keys() & other.keys()
    return sum(row[column] != other[column] for column in common) > max(len(common) / 2, 1)
