"""Finds JSON values that were constant before a change and differ after it. Pure.

The load generator has left out the values that are expected to change, such as clocks and versions.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from pytest_swarm.analysis.differences import Difference, first_names
from swarm_loadgen.record import ANSWERED, ClientRecord

_SHOWN = "="
"""Marks an entry of `ClientRecord.values` that is a value, not a hash."""

Entries = tuple[tuple[str, ...], str]
"""The keys of a response, and its `values`."""


def changed_values(before: Sequence[ClientRecord], after: Sequence[ClientRecord]) -> Mapping[str, Difference]:
    """Return the difference of each response after the change that has one, by its request id."""
    constants = _constants({entries for _, entries in _with_values(before)})
    if not constants:
        return {}
    later = list(_with_values(after))
    distinct = {entries for _, entries in later}
    changed = {entries: found for entries in distinct if (found := _other_values(entries, constants))}
    new_values = defaultdict(set)
    for found in changed.values():
        for key, value in found.items():
            new_values[key].add(value)
    # A deploy changes a value once. One that keeps changing is a slow clock or counter, unless it is a state.
    ticking = {key for key, values in new_values.items() if sum(not each.startswith(_SHOWN) for each in values) > 1}
    differences = {
        entries: _difference({key: found[key] for key in found.keys() - ticking}, constants)
        for entries, found in changed.items()
        if found.keys() - ticking
    }
    return {request_id: differences[entries] for request_id, entries in later if entries in differences}


def _with_values(records: Iterable[ClientRecord]) -> Iterator[tuple[str, Entries]]:
    for record in records:
        if record.values and record.shape and record.shape.keys and record.request_class == ANSWERED:
            yield record.request_id, (record.shape.keys, record.values)


def _pairs(entries: Entries) -> Iterator[tuple[str, str]]:
    keys, values = entries
    return zip(keys, values.split(","), strict=False)


def _constants(responses: Iterable[Entries]) -> Mapping[str, str]:
    common: set[tuple[str, str]] | None = None
    for entries in responses:
        common = set(_pairs(entries)) if common is None else common.intersection(_pairs(entries))
    return {key: value for key, value in common or () if value}


def _other_values(entries: Entries, constants: Mapping[str, str]) -> Mapping[str, str]:
    return {key: value for key, value in _pairs(entries) if value and constants.get(key, value) != value}


def _difference(changed: Mapping[str, str], constants: Mapping[str, str]) -> Difference:
    keys = sorted(changed)
    shown = next((key for key in keys if changed[key].startswith(_SHOWN)), None)
    if shown is None:
        return Difference(f"has another value in {first_names(keys)}", is_of_data=True)
    was = f" instead of {constants[shown][1:]}" if constants[shown].startswith(_SHOWN) else ""
    keys.remove(shown)
    others = f", and another value in {first_names(keys)}" if keys else ""
    return Difference(f'has {changed[shown][1:]}{was} in "{shown}"{others}', is_of_data=True)
