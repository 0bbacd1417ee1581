"""Follows rows by their keys through a release, and finds those that a step deleted, replaced or left behind. Pure.

A *reading* has the windows of every table at one time. The time between two readings is either a step of the release,
or *steady*: then only the load and the application's own jobs change the tables, which shows what is usual.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.schema import RewrittenValues, StrandedRows, VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.key_windows import Window
from pytest_swarm.checks.schema.keyed_tables import WINDOW_ROWS
from pytest_swarm.checks.schema.row_counts import Count, Counts, TableName

_FEW_ROWS = 10
"""A table of schema versions, or of running workers, exchanges fewer rows than this in every release."""
_USUAL_FACTOR = 3
"""A step lasts longer than the steady times, so it may lose this many times the usual rows."""
_REPLACED_SHARE = 0.75
"""If a smaller share of the rows, or of their columns, has changed, the rows were only edited."""


class Reading(NamedTuple):
    counts: Counts
    step: State | None = None
    """The step that has ended since the previous reading, if any."""


class _Loss(NamedTuple):
    """The rows that one table has lost between two readings."""

    name: TableName
    step: State | None
    """The latest step so far."""
    is_steady: bool
    had: int
    has: int
    gone: int
    settled: int
    """How many of those were in the reading before too."""


def vanished_rows(service: str, readings: Sequence[Reading]) -> Iterator[VanishedRows]:
    """Yield the tables from which a step has taken more rows than the steady times explain."""
    usual = Counter[TableName]()
    suspects = []
    for loss in _losses(readings):
        # The new version may empty a table just after the update has ended.
        is_late_wipe = not usual[loss.name] and loss.settled >= max(_FEW_ROWS, loss.had / 2)
        if loss.step is not None and (not loss.is_steady or is_late_wipe):
            suspects.append((loss, loss.step))
        else:
            usual[loss.name] += loss.gone
    reported = set()
    for loss, step in suspects:
        is_routine = usual[loss.name] > 0 or loss.has >= loss.had
        least = max(_FEW_ROWS, _USUAL_FACTOR * usual[loss.name]) if is_routine else 1
        if loss.settled >= least and (loss.name, step) not in reported:
            reported.add((loss.name, step))
            database, table = loss.name
            yield VanishedRows(
                service=service,
                database=database,
                table=table,
                before=loss.had,
                after=loss.has,
                step=step,
                gone=loss.settled,
            )


def _losses(readings: Sequence[Reading]) -> Iterator[_Loss]:
    step = None
    original: Counts = {}
    for number, (before, after) in enumerate(itertools.pairwise(readings)):
        earlier = readings[max(number - 1, 0)].counts
        # One step may copy rows, and a later one delete them.
        original = before.counts if step is None else original
        step = after.step or step
        # A dropped table is left to the comparison of the schemas.
        for name in sorted(before.counts.keys() & after.counts.keys()):
            if gone := _count_gone(name, original, before.counts, after.counts, settled=None):
                settled = _count_gone(name, original, before.counts, after.counts, settled=earlier.get(name))
                had = before.counts[name].rows or 0
                has = after.counts[name].rows or 0
                yield _Loss(name, step, after.step is None, had, has, gone, settled)


def rewritten_values(service: str, readings: Sequence[Reading]) -> Iterator[RewrittenValues]:
    """Yield the columns in which a migration has changed far more rows than any steady time before it."""
    usual = Counter[tuple[TableName, str]]()
    for before, after in itertools.pairwise(readings):
        if after.step not in (None, State.MIGRATION):
            return
        changed = _changed_values(before.counts, after.counts)
        for (name, column), rows in sorted(changed.items()) if after.step else ():
            if rows > _USUAL_FACTOR * max(usual[name, column], 1):
                yield RewrittenValues(service=service, database=name[0], table=name[1], column=column, rows=rows)
        if after.step is None:
            usual |= changed


def _changed_values(before: Counts, after: Counts) -> Counter[tuple[TableName, str]]:
    changed = Counter[tuple[TableName, str]]()
    for name in before.keys() & after.keys():
        if before[name] != after[name] and _are_comparable(before[name], after[name]):
            old, new = _rows_of(before[name]), _rows_of(after[name])
            for key in old.keys() & new.keys():
                changed.update(
                    (name, column) for column, value in old[key].items() if new[key].get(column, value) != value
                )
    return changed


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
        if not (successors and (written := _added(name, migrated, updated))):
            continue
        is_abandoned = _rows_of(updated[name]) == _rows_of(last[name])
        # The migration has copied its rows there.
        copies = [other for other in successors if _copies(_rows_of(migrated[name]), [migrated.get(other)])]
        if not (is_abandoned and copies and _are_comparable(migrated[name], updated[name])):
            continue
        # Later rows may push these out of the copy's window.
        later = [reading.counts.get(copies[0]) for reading in (readings[update], *on_new)]
        if left := written.keys() - _copies(written, later).keys():
            database, table = name
            yield StrandedRows(service=service, database=database, table=table, rows=len(left), successor=copies[0][1])


def _count_gone(name: TableName, original: Counts, before: Counts, after: Counts, settled: Count | None) -> int:
    """Count the rows that have left their table, and that no other has gained since `original`.

    Only those that `settled` had already count.
    """
    old = before[name]
    new = after[name]
    if old.rows is None or new.rows is None or old == new:
        return 0
    had = min(old.rows, settled.rows or 0) if settled else old.rows
    rows = _rows_of(old)
    keys = _missing(old, new) | _replaced(rows, _rows_of(new)) if _are_comparable(old, new) else set()
    if not keys and had <= new.rows:  # only a table that has lost rows is compared with the others
        return 0
    archives = [other for other in after if other != name and set(after[other].columns) >= set(old.columns)]
    by_count = max(had - new.rows - _growth(archives, before, after), 0)
    if not _are_comparable(old, new):
        return by_count
    gone = {key: rows[key] for key in keys}
    if settled is not None and _are_comparable(settled, old):
        # A row that has only just appeared may be a job.
        earlier = _rows_of(settled)
        gone = {key: values for key, values in gone.items() if key in earlier}
    # Unrelated tables share ids and timestamps, so a similar row proves a move only if it is new.
    moved = _copies(gone, _others(name, after)) - _copies(gone, _others(name, original))
    unseen = [other for other in archives if not _is_whole(after[other])]
    by_key = max(len(gone.keys() - moved.keys()) - _growth(unseen, before, after), 0)
    return by_key if _is_whole(old) or moved else max(by_key, by_count)


def _are_comparable(old: Count, new: Count) -> bool:
    """Whether both have windows on the same key. Another type or collation changes a key's order, or its hash."""
    return old.windows is not None and new.windows is not None and (old.key, old.key_type) == (new.key, new.key_type)


def _others(name: TableName, counts: Counts) -> list[Count]:
    return [count for other, count in counts.items() if other != name]


def _growth(names: Sequence[TableName], before: Counts, after: Counts) -> int:
    earlier = {name: before[name].rows or 0 for name in names if name in before}
    return sum(max((after[name].rows or 0) - earlier.get(name, 0), 0) for name in names)


def _is_whole(count: Count) -> bool:
    """Whether the windows have every row of the table."""
    return count.windows is not None and len(_rows_of(count)) < WINDOW_ROWS * len(count.windows)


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
    missing: set[str] = set()
    for end, window in enumerate(old.windows):
        keys = list(window)
        if not _is_whole(new):
            same_end = new.windows[min(end, len(new.windows) - 1)]
            keys = keys[: _depth_seen(keys, same_end, old, new)]
        missing.update(key for key in keys if key not in present)
    return missing


def _depth_seen(keys: Sequence[str], window: Collection[str], old: Count, new: Count) -> int:
    """Return how many of an earlier window's keys lie within the range of this window."""
    if depths := [depth for depth, key in enumerate(keys) if key in window]:
        return depths[-1]
    return len(keys) if (new.rows or 0) - (old.rows or 0) < WINDOW_ROWS else 0


def _replaced(old: Window, new: Window) -> set[str]:
    """Return the keys that now belong to other rows, as after a table was emptied and its counter reset."""
    kept = old.keys() & new.keys()
    replaced = {key for key in kept if _is_another_row(old[key], new[key])}
    return replaced if len(replaced) >= _REPLACED_SHARE * len(kept) else set()


def _copies(rows: Window, tables: Sequence[Count | None]) -> Counter[str]:
    """Count for each row's key how many of the tables have it, with most of its values."""
    copies = Counter[str]()
    for other in map(_rows_of, tables) if rows else ():
        copies.update(key for key in rows.keys() & other.keys() if _is_copy(rows[key], other[key]))
    return copies


def _is_copy(row: Mapping[str, str], other: Mapping[str, str]) -> bool:
    return sum(other.get(column) == value for column, value in row.items()) > len(row) / 2


def _is_another_row(row: Mapping[str, str], other: Mapping[str, str]) -> bool:
    """Whether nearly all columns differ. A backfill may change a row's only column, so that takes two."""
    common = row.keys() & other.keys()
    return sum(row[column] != other[column] for column in common) >= max(_REPLACED_SHARE * len(common), 2)
