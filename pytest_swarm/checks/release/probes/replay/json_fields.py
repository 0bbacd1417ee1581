"""Walks JSON documents, lists their fields, and finds those that the new version no longer returns. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator
from typing import Any

from pytest_swarm.analysis.responses.required_fields import missing_fields, required_fields

_MAX_DEPTH = 5
_MAX_ITEMS = 3
_MAX_FIELDS = 300

Path = tuple[str, ...]
Fields = frozenset[Path]


def objects_in(
    value: object, depth: int = _MAX_DEPTH, items: int = _MAX_ITEMS, path: Path = ()
) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield each object before those inside it. The first `items` of a list share its path."""
    if depth and isinstance(value, dict):
        yield path, value
        for name, member in value.items():
            yield from objects_in(member, depth - 1, items, (*path, name))
    elif depth and isinstance(value, list):
        for item in value[:items]:
            yield from objects_in(item, depth - 1, items, path)


def fields_in(document: object) -> Fields:
    paths = ((*path, name) for path, members in objects_in(document) for name in members)
    return frozenset(itertools.islice(paths, _MAX_FIELDS))


def gone(old: Collection[Fields], new: Collection[Fields]) -> list[Path]:
    """Return the fields that an object had in every old response, and has in no new one."""
    if any(len(fields) == _MAX_FIELDS for fields in new):
        return []
    required = required_fields(old, _parent)
    kept = frozenset().union(*new)
    return sorted(missing_fields(required, kept, _parent))


def _parent(path: Path) -> Path:
    return path[:-1]
