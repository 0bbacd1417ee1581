"""Finds the JSON fields that an object always had, and those that it no longer has. Pure.

A field is a path in a document. `parent_of` returns the path of the object that contains it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable
from typing import TypeVar

Field = TypeVar("Field", bound=Hashable)


def required_fields(responses: Collection[Collection[Field]], parent_of: Callable[[Field], Field]) -> set[Field]:
    """Return the fields that are in every response in which their object has any field."""
    fields = Counter(field for response in responses for field in response)
    objects = Counter(parent for response in responses for parent in set(map(parent_of, response)))
    return {field for field, count in fields.items() if count == objects[parent_of(field)]}


def missing_fields(
    required: Iterable[Field], present: Collection[Field], parent_of: Callable[[Field], Field]
) -> set[Field]:
    """Return the required fields that are absent, although their object has other fields."""
    objects = set(map(parent_of, present))
    return {field for field in required if field not in present and parent_of(field) in objects}
