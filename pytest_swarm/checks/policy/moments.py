"""Times that polls have narrowed down to an interval, and the two ways to compare them. Pure."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import NamedTuple

BLIND_SECONDS = 2.0
"""After a longer time without a poll, the tasks' own timestamps say when something happened."""
REACTION_SECONDS = 1.0
"""How long the orchestrator may take to learn of a task's new state."""


class Moment(NamedTuple):
    """Something happened between these two times."""

    earliest: float
    latest: float

    @property
    def has_come(self) -> bool:
        return self.latest < math.inf

    def plus(self, seconds: float) -> Moment:
        return Moment(self.earliest + seconds, self.latest + seconds)


def first_of(*moments: Moment) -> Moment:
    return Moment(min(moment.earliest for moment in moments), min(moment.latest for moment in moments))


class Precedence(NamedTuple):
    """Decides whether one moment came before another, from its time as the first and as the second of two."""

    first: Callable[[Moment], float]
    second: Callable[[Moment], float]

    def is_before(self, one: Moment, other: Moment) -> bool:
        return one.has_come and self.first(one) < self.second(other)


CERTAINLY = Precedence(lambda moment: moment.latest, lambda moment: moment.earliest)
"""A rule finds its violations with this."""
POSSIBLY = Precedence(
    lambda moment: min(moment.earliest + BLIND_SECONDS, moment.latest),
    lambda moment: max(moment.latest - BLIND_SECONDS, moment.earliest) if moment.has_come else moment.earliest,
)
"""A rule also finds the violations that a time without polls may hide."""
