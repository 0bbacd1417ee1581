"""Keeps the old names of attributes working, without offering them for completion. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

Class = TypeVar("Class", bound=type)


def with_aliases(**current_names: str) -> Callable[[Class], Class]:
    """Return a class decorator that resolves each old name to its current one when an instance is asked for it.

    The aliases are no members of the class, so `dir()`, `help()`, editors and type checkers do not see them.
    """

    def resolve(instance: object, name: str) -> Any:
        # Python also calls this if a property raised AttributeError. The second lookup raises that same error.
        return object.__getattribute__(instance, current_names.get(name, name))

    def decorate(cls: Class) -> Class:
        cls.__getattr__ = resolve  # type: ignore[attr-defined]
        cls._aliases = current_names  # type: ignore[attr-defined]
        return cls

    return decorate
