"""A table of immutable objects by id. Its indexes track every change, including rollbacks."""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Generic, Protocol, TypeVar

from msgspec import Struct, field

from orchestrator.state.copy_on_write import CopyOnWriteDict, Ordered, writable

NO_IDS: Collection[str] = ()


class Identified(Protocol):
    """An object that a table can hold."""

    @property
    def id(self) -> str:
        """Unique in the cluster, and never reused."""


Item = TypeVar("Item", bound=Identified)


class Table(Generic[Item]):
    """Objects by id, in insertion order.

    A secondary index groups the ids by each object's current keys. Keys, and the ids under a key, are in insertion
    order. A key without ids is removed.
    """

    def __init__(self, **keys_by_index: Callable[[Item], tuple[str, ...]]) -> None:
        self.items: Ordered[Item] = {}
        self._indexes = {name: _Index(keys) for name, keys in keys_by_index.items()}

    def ids(self, index: str, key: str) -> Collection[str]:
        """Ids of the objects that have that key in that index."""
        return self._indexes[index].ids.get(key) or NO_IDS

    def find(self, index: str, key: str) -> list[Item]:
        """The objects that have that key in that index."""
        return [self.items[item_id] for item_id in self.ids(index, key)]

    def keys(self, index: str) -> Iterator[str]:
        return iter(self._indexes[index].ids)

    def replace(self, item_id: str, after: Item | None) -> Item | None:
        """Replace the object with `after`, or delete it if `after` is None. Returns the previous object, or None.

        To roll back, call this again with the returned value. A deleted object is then reinserted last.
        """
        before = self.items.get(item_id)
        if after is not None:
            self.items[item_id] = after
        elif before is not None:
            del self.items[item_id]
        for index in self._indexes.values():
            index.on_write(item_id, before, after)
        return before

    def draft(self) -> "Table[Item]":
        """A copy-on-write copy. It takes constant time to create, and is valid until this table changes."""
        draft: Table[Item] = Table()
        draft.items = CopyOnWriteDict(self.items)
        draft._indexes = {name: index.draft() for name, index in self._indexes.items()}
        return draft


class _Index(Struct, Generic[Item]):
    keys_of: Callable[[Item], tuple[str, ...]]
    ids: Ordered[Ordered[None]] = field(default_factory=dict)

    def on_write(self, item_id: str, before: Item | None, after: Item | None) -> None:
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
        return _Index(self.keys_of, CopyOnWriteDict(self.ids))


class DirtySet:
    """A dirty set: ids with the write counter of their last change, most recent last.

    It is not replicated, and a rollback does not clear its marks: a spurious mark costs time, never correctness.
    """

    def __init__(self) -> None:
        self._marked_at: Ordered[int] = {}

    def mark(self, item_id: str, mutations: int) -> None:
        self.discard(item_id)
        self._marked_at[item_id] = mutations

    def discard(self, item_id: str) -> None:
        self._marked_at.pop(item_id, None)

    def since(self, mutations: int) -> Iterator[str]:
        """The ids that were marked after `mutations`, most recent first."""
        for item_id in reversed(self._marked_at):
            if self._marked_at[item_id] <= mutations:
                return
            yield item_id

    def draft(self) -> "DirtySet":
        """A copy-on-write copy for a draft of the state, valid until this set changes."""
        draft = DirtySet()
        draft._marked_at = CopyOnWriteDict(self._marked_at)
        return draft
