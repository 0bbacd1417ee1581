"""Divides the requests of a load among its workers, which take turns. Pure."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Iterable, Iterator
from typing import TypeVar

_Item = TypeVar("_Item")


@dataclasses.dataclass(frozen=True)
class Share:
    """Every `count`-th turn, beginning at `index`. Together, the workers send what one process would."""

    index: int = 0
    count: int = 1

    def turns(self) -> Iterator[int]:
        """Return this share's turns, counted from 0."""
        return itertools.count(self.index, self.count)

    def select(self, items: Iterable[_Item]) -> Iterator[_Item]:
        return itertools.islice(items, self.index, None, self.count)

    def numbers(self, total: int) -> range:
        """Return this share of the request numbers from 1 to `total`."""
        return range(self.index + 1, total + 1, self.count)

    def number(self, position: int) -> int:
        """Return the number of this share's request at `position`. Both count from 1."""
        return self.index + 1 + (position - 1) * self.count

    def seconds_until_turn(self, elapsed: float, interval: float) -> float:
        """Return the wait for the next turn, in a schedule that has run for `elapsed` with one turn per `interval`."""
        until_first = self.index * interval - elapsed
        return max(until_first, until_first % (interval * self.count))


WHOLE = Share()
