"""A table of frozen objects by id. Its indexes follow every change, including rollbacks."""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Generic, Protocol, TypeVar

from msgspec import Struct, field

from orchestrator.state.layer import Layer, Ordered, writable

NO_IDS: Collection[str] = ()


class Identified(Protocol):
    """What a table holds."""

    @property
    def id(self) -> str:
        """Unique in the cluster, and never used again."""


Item = TypeVar("Item", bound=Identified)


class Table(Generic[Item]):
    """Objects by id, in the order they were added.

    An index groups their ids by the keys that each object has now. Keys, and the ids under a key, are in the order they
    were added. A key without ids is removed.
    """

    def __init__(self, **keys_by_index: Callable[[Item], tuple[str, ...]]) -> None:
        self.items: Ordered[Item] = {}
        self._indexes = {name: _Index(keys) for name, keys in keys_by_index.items()}

    def ids(self, index: str, key: str) -> Collection[str]:
        """Ids of the objects that have that key in that index."""
        return self._indexes[index].ids.get(key) or NO_IDS

    def under(self, index: str, key: str) -> list[Item]:
        """The objects that have that key in that index."""
        return [self.items[item_id] for item_id in self.ids(index, key)]

    def keys(self, index: str) -> Iterator[str]:
        return iter(self._indexes[index].ids)

    def replace(self, item_id: str, after: Item | None) -> Item | None:
        """Replace the object of that id by `after`, or remove it (None). Returns the object that was there, or None.

        To undo it, replace again with what was returned. An object that had been removed is then the youngest.
        """
        before = self.items.get(item_id)
        if after is not None:
            self.items[item_id] = after
        elif before is not None:
            del self.items[item_id]
        for index in self._indexes.values():
            index.follow(item_id, before, after)
        return before

    def draft(self) -> "Table[Item]":
        """A table to try changes on. It costs nothing to make, and holds until this one changes."""
        draft: Table[Item] = Table()
        draft.items = Layer(self.items)
        draft._indexes = {name: index.draft() for name, index in self._indexes.items()}
        return draft


class _Index(Struct, Generic[Item]):
    keys_of: Callable[[Item], tuple[str, ...]]
    ids: Ordered[Ordered[None]] = field(default_factory=dict)

    def follow(self, item_id: str, before: Item | None, after: Item | None) -> None:
        old = self.keys_of(before) if before is not None else ()
        new = self.keys_of(after) if after is not None else ()
        if old == new:
            return
        self._drop(item_id, (key for key in old if key not in new))
        for key in new:
            if key not in old:
                writable(self.ids, key)[item_id] = None

    def _drop(self, item_id: str, keys: Iterable[str]) -> None:
        for key in keys:
            ids = writable(self.ids, key)
            del ids[item_id]
            if not ids:
                del self.ids[key]

    def draft(self) -> "_Index[Item]":
        return _Index(self.keys_of, Layer(self.ids))


class RecentChanges:
    """Ids with the latest write that concerned them, as a count of writes. The latest come last.

    This is a manager's own memory of what to look at again. Undone writes stay here: to look at something without need
    costs time, never correctness.
    """

    def __init__(self) -> None:
        self._writes: Ordered[int] = {}

    def mark(self, item_id: str, writes: int) -> None:
        self.forget(item_id)
        self._writes[item_id] = writes

    def forget(self, item_id: str) -> None:
        self._writes.pop(item_id, None)

    def since(self, writes: int) -> Iterator[str]:
        """The ids that later writes concerned, the latest first."""
        for item_id in reversed(self._writes):
            if self._writes[item_id] <= writes:
                return
            yield item_id

    def draft(self) -> "RecentChanges":
        """A memory to go on with in a draft of the state. It holds until this one changes."""
        draft = RecentChanges()
        draft._writes = Layer(self._writes)
        return draft
