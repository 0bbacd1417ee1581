"""The clock that a measurement uses: that of the engine's machine while a cluster runs, otherwise this machine's.

The load generator, the nodes and their logs are all on the engine's machine, whose clock may differ by minutes.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
import time
from collections.abc import Iterator

_JUMP_SECONDS = 0.25
_followed: list[EngineClock] = []


@dataclasses.dataclass(frozen=True)
class Offset:
    """What to add to this machine's monotonic clock to get the engine's time, and a bound on the error."""

    seconds: float
    error: float = math.inf

    def corrected(self, sent: float, reading: float, received: float) -> Offset:
        """Return the offset after the engine's clock was read between two monotonic times.

        An offset that explains the reading stays, so a local engine keeps exactly this machine's time.
        """
        round_trip = received - sent
        if sent <= reading - self.seconds <= received:
            return Offset(self.seconds, min(self.error, round_trip))
        return Offset(reading - (sent + received) / 2, round_trip / 2)

    def jump_to(self, later: Offset) -> float:
        """Return how far the clock has jumped, or 0 if the errors of the measurements can explain the difference."""
        step = later.seconds - self.seconds
        return step if abs(step) > self.error + later.error + _JUMP_SECONDS else 0.0


class EngineClock:
    """An estimate of the engine's clock. Changes of this machine's wall clock do not affect it."""

    def __init__(self) -> None:
        self._offset = Offset(time.time() - time.monotonic())

    def now(self) -> float:
        return time.monotonic() + self._offset.seconds

    def correct(self, sent: float, reading: float, received: float) -> float:
        """As `Offset.corrected`. Return how far the clock has jumped since the last reading, if it has."""
        earlier = self._offset
        self._offset = earlier.corrected(sent, reading, received)
        return earlier.jump_to(self._offset)


@contextlib.contextmanager
def following(clock: EngineClock) -> Iterator[None]:
    """Make `now` use the clock."""
    _followed.append(clock)
    try:
        yield
    finally:
        _followed.remove(clock)


def now() -> float:
    """Return the seconds since the epoch."""
    latest = _followed[-1:]  # a copy, because another thread may close its link
    return latest[0].now() if latest else time.time()
