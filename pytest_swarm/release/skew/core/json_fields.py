"""Lists the fields of JSON documents, and finds those that the new version no longer returns. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator

_MAX_DEPTH, _MAX_ITEMS, _MAX_FIELDS = 5, 3, 300

Fields = frozenset[tuple[str, ...]]


def fields_in(document: object) -> Fields:
    return frozenset(path for path, _ in itertools.islice(_members(document, (), _MAX_DEPTH), _MAX_FIELDS))


def other_values(document: object) -> Iterator[tuple[str, str]]:
    """Yield the fields that hold neither a text nor an integer, which a replay has no need to read."""
    for path, value in _members(document, (), _MAX_DEPTH):
        if not value or isinstance(value, bool | float):
            yield path[-1], repr(value)


def _members(value: object, path: tuple[str, ...], depth: int) -> Iterator[tuple[tuple[str, ...], object]]:
    if depth and isinstance(value, list):
        for each in value[:_MAX_ITEMS]:
            yield from _members(each, path, depth - 1)
    elif depth and isinstance(value, dict):
        for name, each in value.items():
            yield (*path, name), each
            yield from _members(each, (*path, name), depth - 1)


def gone(old: Collection[Fields], new: Collection[Fields]) -> list[str]:
    """Return the fields that an object had in every old response, and has in no new one."""
    if any(len(each) == _MAX_FIELDS for each in new):
        return []
    kept = frozenset().union(*new)
    parents = {each[:-1] for each in kept}
    lost = (each for each in frozenset().union(*old) - kept if each[:-1] in parents)
    usual = (one for one in lost if all(one in each for each in old if any(own[:-1] == one[:-1] for own in each)))
    return sorted(map(".".join, usual))
