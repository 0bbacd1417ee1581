"""Derives the order of the observers, and of the steps after the load, from what each needs and disturbs. Pure."""

from __future__ import annotations

import enum
from collections.abc import Sequence, Set
from typing import TypeVar


class Asset(enum.Enum):
    LOGGED_ERRORS = "the errors that the services have logged"
    JOBS = "the audit of the jobs"
    LEDGER = "the ledger of the jobs, while it is open"
    OBSERVERS = "the running observers"
    JUDGMENT = "tasks, logs and data that are still judged"
    MIXES = "which states have been swept"
    CRAWLS = "the generated requests, and their results"
    NEW_TWIN = "the running twin of the new version"


class Ordered:
    needs: Set[Asset] = frozenset()
    """What must be complete before it begins, and stay intact until it ends."""
    awaits: Set[Asset] = frozenset()
    """What it needs only in some cases, and waits for then."""
    provides: Set[Asset] = frozenset()
    disturbs: Set[Asset] = frozenset()
    """What no later member can use."""

    @classmethod
    def follows(cls, other: type[Ordered]) -> bool:
        """Whether it may begin only when the other has ended."""
        return cls is not other and bool(cls.needs & other.provides or cls.disturbs & other.needs)


_Kind = TypeVar("_Kind", bound=type[Ordered])


def in_order(kinds: Sequence[_Kind]) -> tuple[_Kind, ...]:
    """Independent members keep their order. Raises ValueError if there is none that suits all."""
    ordered: list[_Kind] = []
    while left := [kind for kind in kinds if kind not in ordered]:
        ready = [kind for kind in left if not any(kind.follows(each) or kind.awaits & each.provides for each in left)]
        if not ready:
            raise ValueError(f"these wait for each other: {', '.join(kind.__name__ for kind in left)}")
        ordered.append(ready[0])
    return tuple(ordered)
