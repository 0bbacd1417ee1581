"""A copy-on-write overlay of a mapping: a draft whose cost depends only on the changes."""

from collections.abc import Iterator, MutableMapping, ValuesView
from itertools import chain
from typing import TypeAlias, TypeVar

Value = TypeVar("Value")


class CopyOnWriteDict(MutableMapping[str, Value]):
    """Reads like a copy of `base` to which the same changes were made, order included.

    `base` must not change as long as the overlay is in use.
    """

    def __init__(self, base: "Ordered[Value]") -> None:
        self.base = base
        self._written: dict[str, Value] = {}
        self._added: dict[str, None] = {}
        """Keys that follow all keys of `base`, in insertion order."""
        self._deleted: set[str] = set()
        """Tombstones for keys of `base`. A reinserted key is also in `_added`."""

    def has_written(self, key: str) -> bool:
        """Whether the key's value is stored in this overlay instead of `base`."""
        return key in self._written

    def __getitem__(self, key: str) -> Value:
        if key in self._written:
            return self._written[key]
        if key in self._deleted:
            raise KeyError(key)
        return self.base[key]

    def get(self, key: str, default: Value | None = None) -> Value | None:  # type: ignore[override]
        if key in self._written:
            return self._written[key]
        return default if key in self._deleted else self.base.get(key, default)

    def __contains__(self, key: object) -> bool:
        return key in self._written or (key in self.base and key not in self._deleted)

    def __setitem__(self, key: str, value: Value) -> None:
        if key in self._deleted or key not in self.base:
            self._added[key] = None
        self._written[key] = value

    def __delitem__(self, key: str) -> None:
        if key not in self:
            raise KeyError(key)
        self._written.pop(key, None)
        if key in self._added:
            del self._added[key]
        else:
            self._deleted.add(key)

    def __len__(self) -> int:
        return len(self.base) - len(self._deleted) + len(self._added)

    def __iter__(self) -> Iterator[str]:
        yield from (key for key in self.base if key not in self._deleted) if self._deleted else self.base
        yield from self._added

    def __reversed__(self) -> Iterator[str]:
        yield from reversed(self._added)
        yield from (key for key in reversed(self.base) if key not in self._deleted)

    def values(self) -> ValuesView[Value]:
        return _Values(self)


Ordered: TypeAlias = dict[str, Value] | CopyOnWriteDict[Value]
"""A mapping that preserves insertion order."""


class _Values(ValuesView[Value]):
    _mapping: CopyOnWriteDict[Value]

    def __iter__(self) -> Iterator[Value]:
        """Iterate without a lookup for each value."""
        base, written, deleted = self._mapping.base, self._mapping._written, self._mapping._deleted
        if not written and not deleted:
            return iter(base.values())
        kept = (written.get(key, value) for key, value in base.items() if key not in deleted)
        return chain(kept, (written[key] for key in self._mapping._added))


def writable(groups: Ordered[Ordered[Value]], key: str) -> Ordered[Value]:
    """The group for `key`, safe to modify: a group of the base mapping is copied on write."""
    group = groups.get(key)
    if group is None:
        group = groups[key] = {}
    elif isinstance(groups, CopyOnWriteDict) and not groups.has_written(key):
        group = groups[key] = CopyOnWriteDict(group)
    return group
