"""Finds the data that a step of a release has destroyed, rewritten or left behind. Pure.

A *reading* has the sample of every table at one time. The time between two readings is either a step of the release,
or *steady*: then only the load and the application's own jobs change the tables, which shows what is usual.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.schema import RewrittenValues, StrandedRows, VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.schema.fingerprints import Row
from pytest_swarm.checks.schema.lost_values import DataLoss, lost_values
from pytest_swarm.checks.schema.row_counts import Count, Counts, Rows, TableName
from pytest_swarm.checks.schema.row_matches import are_comparable
from pytest_swarm.stack.database.catalog import name_of

FEW_ROWS = 10
"""A table of schema versions, or of running workers, exchanges fewer rows than this in every release."""
_FEW_VALUES = 3
_USUAL_FACTOR = 3
"""A step lasts longer than the steady times, so it may lose this many times the usual rows."""


class Reading(NamedTuple):
    counts: Counts
    step: State | None = None
    """The step that has ended since the previous reading, if any."""


def vanished_rows(service: str, readings: Sequence[Reading]) -> Iterator[VanishedRows]:
    """Yield the tables and columns from which a step has taken more than the steady times explain."""
    usual = Counter[tuple[TableName, str]]()
    suspects: list[tuple[DataLoss, State]] = []
    step = None
    original: Counts = {}
    for number, (before, after) in enumerate(itertools.pairwise(readings)):
        # One step may copy rows, and a later one delete them.
        original = before.counts if step is None else original
        step = after.step or step
        losses = list(lost_values(before.counts, after.counts, original))
        earlier = readings[max(number - 1, 0)].counts
        settled = {loss.name: _settled(before.counts[loss.name], earlier.get(loss.name)) for loss in losses}
        counted = {(each.name, each.column): each.gone for each in lost_values(settled, after.counts, original)}
        changed = Counter() if after.step else _changed_values(before.counts, after.counts)
        for loss in losses:
            subject = loss.name, loss.column
            gone = counted.get(subject, 0)
            # The new version may empty a table just after the update has ended.
            is_late_wipe = not usual[subject] and gone >= max(FEW_ROWS, loss.had / 2)
            if step is not None and (after.step or is_late_wipe):
                suspects.append((loss._replace(gone=gone), step))
                del changed[subject]
            else:
                changed[subject] = max(changed[subject], loss.gone)
        usual += changed
    reported: dict[tuple[TableName, str, State], VanishedRows] = {}
    for loss, step in suspects:
        if _is_unusual(loss, step, usual[loss.name, loss.column]) and not _undoes_the_release(loss, step, original):
            reported.setdefault((loss.name, loss.column, step), as_audit(service, loss, step))
    yield from reported.values()


def as_audit(service: str, loss: DataLoss, step: State) -> VanishedRows:
    return VanishedRows(
        service=service,
        database=loss.name[0],
        table=loss.name[1],
        before=loss.had,
        after=loss.has,
        step=step,
        gone=loss.gone,
        column=name_of(loss.column),
        is_dropped=loss.is_dropped,
    )


def _settled(table: Count, earlier: Count | None) -> Count:
    """Return the rows that the reading before had too. One that has only just appeared may be a job."""
    if earlier is None:
        return table
    rows = min(table.rows or 0, earlier.rows or 0)
    if not are_comparable(earlier, table):
        return table._replace(rows=rows)
    known = earlier.sample or {}
    return table._replace(rows=rows, sample={key: row for key, row in (table.sample or {}).items() if key in known})


def _is_unusual(loss: DataLoss, step: State, usual: int) -> bool:
    if not loss.column:
        is_routine = usual > 0 or loss.has >= loss.had
    elif loss.is_dropped and (step is State.MIGRATION or not loss.has):
        is_routine = usual > 0
    elif step is State.MIGRATION:  # meanwhile, a few jobs may end, and clear their claims
        is_routine = usual > 0 or loss.gone < max(_FEW_VALUES, loss.had / 2)
    elif usual:
        return False  # an update takes so long that the load may edit every row
    else:
        is_routine = True
    return loss.gone >= (max(FEW_ROWS, _USUAL_FACTOR * usual) if is_routine else 1)


def _undoes_the_release(loss: DataLoss, step: State, original: Counts) -> bool:
    """Whether a rollback has dropped a table or a column that the release had added."""
    table = original.get(loss.name)
    is_added = table is None or (bool(loss.column) and loss.column not in table.columns)
    return step is State.ROLLBACK and is_added and (loss.is_dropped or bool(loss.column))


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
        if before[name] != after[name] and are_comparable(before[name], after[name]):
            old, new = before[name].sample or {}, after[name].sample or {}
            had, has = set(before[name].columns), set(after[name].columns)
            columns = had & has if before[name].has_schema else had | has
            for key in (key for key in old.keys() & new.keys() if old[key] != new[key]):
                changed.update((name, column) for column in columns if old[key].get(column) != new[key].get(column))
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
        table = migrated[name]
        is_abandoned = updated[name].newest == last[name].newest
        # The migration has copied its rows there.
        copies = [other for other in successors if _copied(table, table.newest or {}, migrated.get(other))]
        if not (is_abandoned and copies and are_comparable(table, updated[name])):
            continue
        # Later rows may push these out of the copy's newest.
        later = [reading.counts.get(copies[0]) for reading in (readings[update], *on_new)]
        if left := written.keys() - {key for copy in later for key in _copied(table, written, copy)}:
            yield StrandedRows(service=service, database=name[0], table=name[1], rows=len(left), successor=copies[0][1])


def _added(name: TableName, before: Counts, after: Counts) -> Rows:
    known = before[name].newest if name in before else None
    return {key: row for key, row in (after[name].newest or {}).items() if key not in (known or {})}


def _copied(table: Count, rows: Rows, other: Count | None) -> list[str]:
    """Return the keys of the rows that the other table has under the same key, with most of their values."""
    copies = (other.newest if other else None) or {}
    return [key for key in rows.keys() & copies.keys() if _is_copy(table, rows[key], copies[key])]


def _is_copy(table: Count, row: Row, other: Row) -> bool:
    return sum(other.get(column) == row.get(column) for column in table.values) > len(table.values) / 2
