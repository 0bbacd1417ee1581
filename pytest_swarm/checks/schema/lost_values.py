"""The one rule for rows, tables and columns: values that existed, and are nowhere afterwards, are lost. Pure.

`row_matches.py` finds where each row is now, and `value_search.py` the values that are no longer in their column.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.checks.schema.row_counts import Count, Counts, Rows, TableName
from pytest_swarm.checks.schema.row_matches import CERTAIN_OVERLAP, are_comparable, copies_in, gone_keys, twins_in
from pytest_swarm.checks.schema.value_search import RowPair, count_nowhere, is_plausible

_DROPPED = Count((), 0, sample={}, is_whole=True)


class DataLoss(NamedTuple):
    """The rows that a table has lost, or the values that one of its columns has."""

    name: TableName
    column: str
    """Empty for whole rows."""
    had: int
    has: int
    gone: int
    """At least so many are nowhere. A column counts only the rows that were sampled."""
    is_dropped: bool


def lost_values(before: Counts, after: Counts, original: Counts | None = None) -> Iterator[DataLoss]:
    """Yield the losses between two readings. An earlier step may have made copies since the `original` reading."""
    for name, old in sorted(before.items()):
        if old.rows and old != after.get(name) and after.get(name, _DROPPED).rows is not None:
            yield from _Comparison(name, old, after, before if original is None else original).losses()


@dataclasses.dataclass
class _Comparison:
    """Compares one table with the whole database after a step."""

    name: TableName
    old: Count
    after: Counts
    original: Counts

    def __post_init__(self) -> None:
        self.new = self.after.get(self.name, _DROPPED)
        self.is_dropped = self.name not in self.after
        self.rows = self.old.sample or {}

    def losses(self) -> Iterator[DataLoss]:
        stayed, gone = self._split_rows()
        moved, lost = self._follow(gone)
        if lost:
            yield DataLoss(self.name, "", self.old.rows or 0, self.new.rows or 0, lost, self.is_dropped)
        # Beside lost rows, those that seem to have moved may only resemble others.
        pairs = [*self._paired(stayed).values(), *(() if lost else moved.values())]
        if any(pair.old != pair.new for pair in pairs):
            yield from filter(None, (self._loss_of(column, pairs) for column in self.old.values))

    def _paired(self, found: Rows, *, is_written: bool = True) -> dict[str, RowPair]:
        """RowPair rows with what has become of them. Only a row that the release has written can hold a conversion."""
        if is_written:
            return {key: RowPair(self.rows[key], row) for key, row in found.items()}
        apart = {key: {f"other {column}": value for column, value in row.items()} for key, row in found.items()}
        return {key: RowPair({**self.rows[key], **row}, row) for key, row in apart.items()}

    def _split_rows(self) -> tuple[Rows, Rows]:
        """Return what has become of the rows that are still in the table, and the rows that may not be."""
        now = self.new.sample or {}
        if are_comparable(self.old, self.new):
            keys = gone_keys(self.old, self.new)
            stayed = {key: now[key] for key in self.rows if key in now and key not in keys}
            return stayed, {key: row for key, row in self.rows.items() if key in keys}
        # Without a key, a row is known by the columns that the step cannot have erased.
        varied = [column for column in self.old.values if len({row.get(column) for row in now.values()}) > 1]
        stayed = twins_in(self.rows, self.new, varied)
        has_shrunk = (self.new.rows or 0) < (self.old.rows or 0)
        return stayed, {key: row for key, row in self.rows.items() if has_shrunk and key not in stayed}

    def _follow(self, gone: Rows) -> tuple[dict[str, RowPair], int]:
        """Return the copies of the rows that have left the table, and how many rows are nowhere."""
        shrinkage = (self.old.rows or 0) - (self.new.rows or 0)
        if not gone and shrinkage <= 0:
            return {}, 0
        moved = self._paired(self._in_own_table(gone))
        if is_plausible(len(moved), len(gone), self.new):
            return moved, 0
        gained = len(moved)
        unseen = 0
        for name, table in self._other_tables():
            known = _DROPPED if self.is_dropped else self.original.get(name, _DROPPED)
            growth = max((table.rows or 0) - (known.rows or 0), 0)
            rest = {key: row for key, row in gone.items() if key not in moved}
            copies = copies_in(self.old, rest, _added(known, table), is_fresh=self._is_fresh(name))
            moved |= self._paired(copies, is_written=self._is_fresh(name))
            is_archive = set(table.columns) >= set(self.old.columns) and (self._is_fresh(name) or not self.is_dropped)
            # If the samples are too small to meet, only the columns can show an archive.
            is_archive &= len(rest) * table.coverage < CERTAIN_OVERLAP
            is_likely = is_archive or is_plausible(len(copies), len(rest), table)
            gained += growth if is_likely or (table.is_whole and len(copies) == len(rest) > 0) else len(copies)
            unseen += growth if is_likely and not table.is_whole else 0
        by_sample = max(len(gone) - len(moved) - unseen, 0)
        if not (self.is_dropped or are_comparable(self.old, self.new)):
            return moved, self._by_count(shrinkage - gained)
        return moved, by_sample if self.old.is_whole else max(by_sample, shrinkage - gained)

    def _in_own_table(self, gone: Rows) -> Rows:
        """Return the rows that have a new key, and the exact duplicates of the only one that is left."""
        kept = [column for column in self.old.values if column in self.new.columns]
        twins = twins_in(gone, self.new, kept)
        if not are_comparable(self.old, self.new):
            return twins
        # A load writes equal rows again and again, so one with a new key stands only for a row that was unique.
        stayed = {key: row for key, row in (self.new.sample or {}).items() if key in self.rows}
        known = twins_in(gone, self.old, kept) | twins_in(gone, self.new._replace(sample=stayed), kept)
        return {key: row for key, row in twins.items() if key in known}

    def _by_count(self, missing: int) -> int:
        """Return how many rows a table without a key has lost, unless it has only lost its duplicates."""
        distinct = {frozenset(row.items()) for row in self.rows.values()}
        now = [frozenset(row.items()) for row in (self.new.sample or {}).values()]
        return 0 if self.old.is_whole and distinct == set(now) and len(now) == len(distinct) else max(missing, 0)

    def _other_tables(self) -> list[tuple[TableName, Count]]:
        """Return the tables that may have taken rows, the most similar first.

        A contract step drops a table that an earlier release has copied. Rows that are deleted need a new copy.
        """
        others = [
            (name, table)
            for name, table in self.after.items()
            if name != self.name and table.rows and (self.is_dropped or table != self.original.get(name))
        ]
        return sorted(others, key=lambda other: (-len({*other[1].columns} & {*self.old.columns}), other[0]))

    def _is_fresh(self, name: TableName) -> bool:
        return not self.original.get(name, _DROPPED).rows

    def _loss_of(self, column: str, pairs: Sequence[RowPair]) -> DataLoss | None:
        is_gone = column not in self.new.columns
        if is_gone and len({row.get(column) for row in self.rows.values()}) == 1:
            return None  # a constant holds no data
        others = {name: table for name, table in self.after.items() if name != self.name}
        fresh = [table for name, table in others.items() if self._is_fresh(name)]
        used = [table for name, table in others.items() if not self._is_fresh(name)]
        lost = count_nowhere(self.old, column, pairs, fresh, used)
        had = sum(column in pair.old for pair in pairs)
        return DataLoss(self.name, column, had, had - lost, lost, is_gone and self.old.has_schema) if lost else None


def _added(known: Count, table: Count) -> Rows:
    """Return the rows that a table has gained. Without a key, any may be new if it has grown."""
    if not table.key:
        return table.sample or {} if (table.rows or 0) > (known.rows or 0) else {}
    return {key: row for key, row in (table.sample or {}).items() if key not in (known.sample or {})}
