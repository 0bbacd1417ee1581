"""A copy-on-write overlay of a mapping: a draft whose cost depends only on the changes."""

from collections.abc import Iterator, MutableMapping, ValuesView
from itertools import chain
from typing import TypeAlias, TypeVar

Value = TypeVar("Value")


class Layer(MutableMapping[str, Value]):
    """Reads like a copy of `below` to which the same changes were made, order included.

    `below` must not change as long as the layer is in use.
    """

    def __init__(self, below: "Ordered[Value]") -> None:
        self.below = below
        self._written: dict[str, Value] = {}
        self._added: dict[str, None] = {}
        """Keys that come after all those below, in their order."""
        self._gone: set[str] = set()
        """Keys of `below` that were removed. One that came back is in `_added`, too."""

    def has_written(self, key: str) -> bool:
        """Whether the value is of this layer, not from below."""
        return key in self._written

    def __getitem__(self, key: str) -> Value:
        if key in self._written:
            return self._written[key]
        if key in self._gone:
            raise KeyError(key)
        return self.below[key]

    def get(self, key: str, default: Value | None = None) -> Value | None:  # type: ignore[override]
        if key in self._written:
            return self._written[key]
        return default if key in self._gone else self.below.get(key, default)

    def __contains__(self, key: object) -> bool:
        return key in self._written or (key in self.below and key not in self._gone)

    def __setitem__(self, key: str, value: Value) -> None:
        if key in self._gone or key not in self.below:
            self._added[key] = None
        self._written[key] = value

    def __delitem__(self, key: str) -> None:
        if key not in self:
            raise KeyError(key)
        self._written.pop(key, None)
        if key in self._added:
            del self._added[key]
        else:
            self._gone.add(key)

    def __len__(self) -> int:
        return len(self.below) - len(self._gone) + len(self._added)

    def __iter__(self) -> Iterator[str]:
        yield from (key for key in self.below if key not in self._gone) if self._gone else self.below
        yield from self._added

    def __reversed__(self) -> Iterator[str]:
        yield from reversed(self._added)
        yield from (key for key in reversed(self.below) if key not in self._gone)

    def values(self) -> ValuesView[Value]:
        return _Values(self)


Ordered: TypeAlias = dict[str, Value] | Layer[Value]
"""What keeps the order in which keys were added."""


class _Values(ValuesView[Value]):
    _mapping: Layer[Value]

    def __iter__(self) -> Iterator[Value]:
        """Without a look-up for each value."""
        below, written, gone = self._mapping.below, self._mapping._written, self._mapping._gone
        if not written and not gone:
            return iter(below.values())
        kept = (written.get(key, value) for key, value in below.items() if key not in gone)
        return chain(kept, (written[key] for key in self._mapping._added))


def writable(groups: Ordered[Ordered[Value]], key: str) -> Ordered[Value]:
    """The group of that key, to be changed. Those below a layer stay as they are."""
    group = groups.get(key)
    if group is None:
        group = groups[key] = {}
    elif isinstance(groups, Layer) and not groups.has_written(key):
        group = groups[key] = Layer(group)
    return group
