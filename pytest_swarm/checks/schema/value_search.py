"""Searches a reading for the values that have left a column: moved, split, converted or normalised. Pure."""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.checks.schema.fingerprints import FEWEST_ROWS, Row, words_of
from pytest_swarm.checks.schema.row_counts import Count

_MOST = 0.9
"""A place that has a smaller share of the values has them by chance."""
_REPEATS = 10
"""Two columns that repeat their values in the same rows this often do not do so by chance."""
_FEWEST_FOUND = 3


class RowPair(NamedTuple):
    """A row before and after a step."""

    old: Row
    new: Row


def count_nowhere(
    table: Count, column: str, pairs: Sequence[RowPair], fresh: Sequence[Count], used: Sequence[Count]
) -> int:
    """Return how many values have left a column, and are in no other place.

    The other tables are `fresh` if they had no row before the release, and otherwise `used`.
    """
    if not (erased := _erased_in(column, pairs)):
        return 0
    keys = {name for each in (table, *fresh) for name in each.key}
    absences = itertools.chain(
        _beside(column, erased, pairs, keys),
        _in_own_rows(column, erased),
        _in_fresh_tables(column, erased, fresh),
        (absent for other in (*fresh, *used) for absent in _in_linked_rows(table, column, erased, other)),
    )
    fewest = len(erased)
    for absent in absences:
        if absent == 0:
            return 0
        if absent <= (1 - _MOST) * len(erased):
            fewest = min(fewest, absent)
    return fewest


def _erased_in(column: str, pairs: Sequence[RowPair]) -> list[RowPair]:
    """Return the rows whose value has become empty, or the constant that has replaced different values."""
    changed = [pair for pair in pairs if column in pair.old and pair.new.get(column) != pair.old[column]]
    written = Counter(pair.new[column] for pair in changed if column in pair.new)
    for constant, rows in written.most_common(1):
        # It has also replaced two values if some rows had it before, and all have it now.
        is_everywhere = all(pair.new.get(column, constant) == constant for pair in pairs)
        sources = pairs if is_everywhere else [pair for pair in changed if pair.new.get(column) == constant]
        if rows >= _MOST * written.total() and len({pair.old.get(column) for pair in sources} - {None}) > 1:
            return [pair for pair in changed if pair.new.get(column, constant) == constant]
    return [pair for pair in changed if column not in pair.new]


def _beside(column: str, erased: Sequence[RowPair], pairs: Sequence[RowPair], keys: Collection[str]) -> Iterator[int]:
    """Try each other column as a translation, with one value for each old one, as after a conversion.

    Any two columns of unique values fit. So the other must be equal, or written by this step, or they must repeat.
    """
    values = [pair.old[column] for pair in pairs if column in pair.old]
    has_repeats = len(values) - len(set(values)) >= _REPEATS
    for other in {name for pair in erased for name in pair.new} - {column}:
        yield sum(pair.new.get(other) != pair.old[column] for pair in erased)
        is_written = other not in keys and _is_written(other, erased[:FEWEST_ROWS])
        if has_repeats or is_written:
            seen = Counter((pair.old.get(column), pair.new.get(other)) for pair in pairs)
            translation = dict(reversed([values for values, _ in seen.most_common()]))
            # A constant tells nothing apart, but may be the new form of another.
            if len(set(translation.values())) > _MOST * len(translation) and (len(translation) > 1 or is_written):
                yield sum(translation[pair.old[column]] != pair.new.get(other) for pair in erased)


def _is_written(column: str, pairs: Sequence[RowPair]) -> bool:
    """Whether a step has computed the values of a column, which it has neither kept nor copied from another."""
    sources = {column, *(name for pair in pairs for name in pair.old)}
    return all(sum(new.get(column) == old.get(name) for old, new in pairs) < _MOST * len(pairs) for name in sources)


def _in_own_rows(column: str, erased: Sequence[RowPair]) -> Iterator[int]:
    """Look for each value's words in its row, as after a split or a merge. The control is another row's value."""
    wanted = [words_of(pair.old[column]) for pair in erased]
    offered = [frozenset().union(*map(words_of, pair.new.values())) for pair in erased]
    neighbours = zip(wanted, wanted[1:], offered, strict=False)
    control = [other <= words for own, other, words in neighbours if not other <= own]
    if not control or sum(control) < _MOST * len(control):
        yield sum(not own <= words for own, words in zip(wanted, offered, strict=True))


def _in_fresh_tables(column: str, erased: Sequence[RowPair], fresh: Iterable[Count]) -> Iterator[int]:
    """Look for the words of a list in the rows of a new table. Single words, as of a flag, would be there by chance."""
    wanted = [words_of(pair.old[column]) for pair in erased]
    for table in fresh if any(len(words) > 1 for words in wanted) else ():
        rows = (table.sample or {}).values()
        offered = {word for row in rows for name in table.values for word in words_of(row.get(name, ""))}
        yield sum(not words <= offered for words in wanted)


def _in_linked_rows(table: Count, column: str, erased: Sequence[RowPair], other: Count) -> Iterator[int]:
    """Look for each value in the rows of another table that have its row's key, or that a value of its row names."""
    rows = list((other.sample or {}).values())
    values = {pair.old[column] for pair in erased}
    references = {name for pair in erased for name in pair.new} - {column}
    places = [place for place in other.values if not values.isdisjoint(row.get(place) for row in rows)]
    for place, link in itertools.product(places, other.columns):
        held = defaultdict(set)
        for row in rows if link != place else ():
            held[row.get(link)].add(row.get(place))
        held.pop(None, None)
        for own in {*table.key, *(references if len(held) == len(rows) else ())}:
            linked = [(pair.old[column], pair.new.get(own) or pair.old.get(own)) for pair in erased]
            seen = [value in held[key] for value, key in linked if key in held]
            is_sampled = sum(seen) >= _MOST * len(seen) and is_plausible(sum(seen), len(erased), other)
            yield 0 if is_sampled else len(erased) - sum(seen)


def is_plausible(found: int, sought: int, table: Count) -> bool:
    """Whether a table that was only sampled has shown as many as it would if it had all."""
    return not table.is_whole and found >= max(_FEWEST_FOUND, sought * table.coverage / 2)
