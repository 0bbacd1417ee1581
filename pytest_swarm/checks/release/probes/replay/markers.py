"""Markers: unique words in the values that the explorer types. A replay replaces them, so unique constraints hold."""

from __future__ import annotations

import secrets
import string

from swarm_loadgen.markers import MARKER, typed_marker

_CHANGED_CHARACTERS = 10
_CLASSES = (string.digits, "abcdef", "ABCDEF", string.ascii_lowercase, string.ascii_uppercase)


def new_marker() -> str:
    return typed_marker(secrets.choice)


def fresh(value: str) -> str:
    """Return another value of the same form: a marker, or a name, e-mail address or UUID with a different ending."""
    if MARKER.fullmatch(value):
        return new_marker()
    name, at, domain = value.partition("@")
    if len(name) <= _CHANGED_CHARACTERS:
        return name + "".join(map(_of_same_class, "zzzzzz")) + at + domain
    return name[:-_CHANGED_CHARACTERS] + "".join(map(_of_same_class, name[-_CHANGED_CHARACTERS:])) + at + domain


def _of_same_class(character: str) -> str:
    return next((secrets.choice(alphabet) for alphabet in _CLASSES if character in alphabet), character)
