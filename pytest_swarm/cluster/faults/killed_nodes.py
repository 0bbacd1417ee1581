"""The nodes that faults keep killed, for the loads that must stop sending requests to them."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator


class KilledNodes:
    def __init__(self) -> None:
        self.names: set[str] = set()
        self._listeners: list[Callable[[str], None]] = []

    def add(self, name: str) -> None:
        """Record a node as killed, and notify the listeners. Call this just before the node is killed."""
        self.names.add(name)
        for listener in tuple(self._listeners):
            listener(name)

    @contextlib.contextmanager
    def notifying(self, listener: Callable[[str], None]) -> Iterator[None]:
        """During the block, call `listener` with the name of each node that is added."""
        self._listeners.append(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)
