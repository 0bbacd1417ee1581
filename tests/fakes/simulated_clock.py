"""A discrete-event clock: events run in time order, without real waiting."""

import heapq
from collections.abc import Callable
from itertools import count


class SimulatedClock:
    """An event queue. Events with equal times run in scheduling order, so runs are deterministic."""

    def __init__(self, start: float = 1_000_000.0) -> None:
        self.now = start
        """Seconds since the epoch."""
        self._order = count()
        self._events: list[tuple[float, int, Callable[[], None]]] = []

    def time(self) -> float:
        return self.now

    def call_at(self, time: float, callback: Callable[[], None]) -> None:
        """Run `callback` at `time`, or next if that time has passed."""
        heapq.heappush(self._events, (max(time, self.now), next(self._order), callback))

    def call_later(self, delay: float, callback: Callable[[], None]) -> None:
        """Run `callback` in `delay` seconds."""
        self.call_at(self.now + delay, callback)

    def run_until(self, end: float) -> None:
        """Run all events up to `end`, and advance the clock to it."""
        while self._events and self._events[0][0] <= end:
            self.now, _, callback = heapq.heappop(self._events)
            callback()
        self.now = end
