"""Cluster time: shared by all managers, and steady even if a machine's clock is stepped.

Timeouts that outlive a leader are measured against timestamps in the replicated state. If each leader used its
machine's clock, one that is an hour ahead would end every drain early, and its successor would then wait that hour. So
all managers use the leader's time: it advances with the leader's monotonic clock, is sent with each heartbeat, and the
next leader continues from it.

When all managers restart, the first leader begins with its machine's clock, but never before the latest time in the
state. A cluster whose clock was ahead therefore stays ahead, and converges by 3 minutes an hour.
"""

from collections.abc import Callable

from orchestrator import clock

SLEW = 0.05
"""The maximum rate at which cluster time is slewed toward the leader's wall clock, as with `adjtime(3)`. An offset of
one hour is corrected within a day."""


class ClusterClock:
    """One manager's view of cluster time. `wall` and `monotonic` are its machine's clocks, in seconds."""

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
        offset = self._wall() - (self._time + elapsed)
        self._time += elapsed + max(-SLEW * elapsed, min(offset, SLEW * elapsed))
        return self._time

    def set(self, time: float) -> None:
        """Adopt the leader's time."""
        self._time = time
        self._read_at = self._monotonic()

    def advance_to(self, time: float) -> None:
        """Advance to at least `time`, the timestamp of a committed batch."""
        self._time = max(self.now(), time)
