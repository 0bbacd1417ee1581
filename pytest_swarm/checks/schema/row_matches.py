"""Finds the rows of one reading in another: by their keys, or else by their values. Pure."""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Iterable

from pytest_swarm.checks.schema.fingerprints import Row, words_of
from pytest_swarm.checks.schema.row_counts import Count, Rows

_REPLACED_SHARE = 0.75
"""If a smaller share of the rows, or of their columns, has changed, the rows were only edited."""
CERTAIN_OVERLAP = 10
"""Two samples that should share this many rows do not miss each other by chance."""
_CANDIDATES = 10


def are_comparable(old: Count, new: Count) -> bool:
    """Whether both were sampled, and a key means the same row in both."""
    if old.sample is None or new.sample is None or not old.key or old.key != new.key:
        return False
    return old.key_type == new.key_type or not old.sample.keys().isdisjoint(new.sample)


def gone_keys(old: Count, new: Count) -> set[str]:
    """Return the keys that the table has certainly lost, or given to other rows. The two must be comparable."""
    assert old.sample is not None
    assert new.sample is not None
    keys = list(old.sample)
    kept = [key for key in keys if key in new.sample]
    if not new.is_whole:  # new rows may have pushed the last ones out of the sample
        is_certain = (old.rows or 0) * new.coverage >= CERTAIN_OVERLAP
        keys = keys[: keys.index(kept[-1])] if kept else keys * is_certain
    columns = [column for column in old.values if column in new.columns and column not in old.key]
    replaced = {key for key in kept if _is_another_row(old.sample[key], new.sample[key], columns)}
    # So it is after a table was emptied and its counter reset.
    is_refilled = len(replaced) >= _REPLACED_SHARE * len(kept)
    return {key for key in keys if key not in new.sample} | (replaced if is_refilled else set())


def _is_another_row(row: Row, other: Row, columns: list[str]) -> bool:
    """Whether nearly all columns have other words. A backfill may change a row's only column, so that takes two."""
    if row == other:
        return False
    differing = sum(words_of(row.get(column, "")) != words_of(other.get(column, "")) for column in columns)
    return differing >= max(_REPLACED_SHARE * len(columns), 2)


def twins_in(rows: Rows, new: Count, columns: Iterable[str]) -> dict[str, Row]:
    """Return for each row the only one of `new` with the same values in these columns, if there is just one."""
    compared = list(columns)
    by_values: dict[tuple[str | None, ...], list[Row]] = defaultdict(list)
    for row in (new.sample or {}).values() if compared and rows else ():
        by_values[tuple(map(row.get, compared))].append(row)
    found = {key: by_values.get(tuple(map(row.get, compared)), []) for key, row in rows.items()}
    return {key: twins[0] for key, twins in found.items() if len(twins) == 1}


def copies_in(table: Count, rows: Rows, others: Rows, *, is_fresh: bool) -> dict[str, Row]:
    """Return a different copy among `others` for each of a table's rows that has one. The columns may have any name.

    Unrelated tables share ids and small numbers, so a table that is not fresh must show more than one equal value.
    """
    holders: dict[str, dict[str, None]] = defaultdict(dict)
    for key, other in others.items() if rows else ():
        for value in other.values():
            holders[value][key] = None
    copies = {}
    for key, row in rows.items():
        rarest = sorted(filter(None, map(holders.get, row.values())), key=len)[:2]
        candidates = [each for keys in rarest for each in itertools.islice(keys, _CANDIDATES)]
        scores = {each: _likeness(table, row, others[each], is_fresh=is_fresh) for each in candidates}
        if any(scores.values()):
            best = max(scores, key=scores.__getitem__)
            copies[key] = others[best]
            for value in others[best].values():
                holders[value].pop(best, None)
    return copies


def _likeness(table: Count, row: Row, other: Row, *, is_fresh: bool) -> int:
    """Return how many values the rows share, or 0 if that is too few for a copy."""
    values = Counter(row[column] for column in table.values if column in row)
    ids = Counter(row.values()) - values
    offered = Counter(other.values())
    shared = (values & (offered - ids)).total()
    with_id = shared + (ids & offered).total()
    if is_fresh:
        return with_id if 2 * shared >= values.total() else 0
    return with_id if 2 * shared > values.total() and with_id > 1 else 0
