"""Times that polls have narrowed down to an interval, and the two ways to read them. Pure."""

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


class PollReading(NamedTuple):
    """Resolves what the polls leave open, either for the orchestrator or against it."""

    first: Callable[[Moment], float]
    second: Callable[[Moment], float]
    """The time of a moment as the first and as the second of two."""
    despite: Callable[[bool], bool]
    """Whether a finding stands, given whether another possibility would keep the rule."""

    def is_before(self, one: Moment, other: Moment) -> bool:
        return one.has_come and self.first(one) < self.second(other)


CERTAINLY = PollReading(lambda moment: moment.latest, lambda moment: moment.earliest, lambda has_doubt: not has_doubt)
"""Finds what every possibility breaks, which is a violation."""
POSSIBLY = PollReading(
    lambda moment: min(moment.earliest + BLIND_SECONDS, moment.latest),
    lambda moment: max(moment.latest - BLIND_SECONDS, moment.earliest) if moment.has_come else moment.earliest,
    lambda _: True,
)
"""Finds what some possibility breaks, which is untested."""
