"""The cluster's time: the same for all managers, and steady even if a machine's clock is set.

Waits that outlive a leader are measured against times in the replicated state. If each leader used its machine's clock,
one that is set an hour ahead would cut off every drain, and its successor would then wait that hour. So the leader's
time counts for all: it advances with its monotonic clock, is sent with each heartbeat, and a successor continues it.

When all managers restart, the first leader begins with its machine's clock, but never before the latest time in the
state. A cluster whose clock was ahead therefore stays ahead, and converges by 3 minutes an hour.
"""

from collections.abc import Callable

from orchestrator import clock

SLEW = 0.05
"""How much longer or shorter than true ones the cluster's seconds may be while its time approaches that of the leader's
machine, as with `adjtime(3)`. An hour of difference is gone within a day."""


class ClusterClock:
    """The time as one manager knows it. `wall` and `monotonic` are its machine's clocks, in seconds."""

    def __init__(self, wall: Callable[[], float] = clock.now, monotonic: Callable[[], float] = clock.monotonic) -> None:
        self._wall = wall
        self._monotonic = monotonic
        self._time = wall()
        self._read_at = monotonic()

    def now(self) -> float:
        """Seconds since the epoch."""
        read_at = self._monotonic()
        elapsed = read_at - self._read_at
        self._read_at = read_at
        wrong_by = self._wall() - (self._time + elapsed)
        self._time += elapsed + max(-SLEW * elapsed, min(wrong_by, SLEW * elapsed))
        return self._time

    def hear(self, time: float) -> None:
        """Take over the leader's time."""
        self._time = time
        self._read_at = self._monotonic()

    def pass_by(self, time: float) -> None:
        """Go to at least this time: something was committed at it."""
        self._time = max(self.now(), time)
