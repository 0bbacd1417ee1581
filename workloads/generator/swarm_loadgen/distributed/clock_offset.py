"""Estimates the master's clock on another machine from round trips, as NTP does. Pure."""

from __future__ import annotations

from collections import deque

from swarm_loadgen.record import ClientRecord

_SAMPLES = 300
"""Half a minute of batches: enough for one fast round trip on a busy worker, and too short for clocks to drift."""


class ClockOffset:
    """The master's time minus this machine's monotonic time, which no correction of the local clock changes."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float]] = deque(maxlen=_SAMPLES)
        self.seconds = 0.0

    def add(self, sent: float, master_time: float, received: float) -> None:
        """Add a round trip. The fastest one decides: the error is at most half of its duration."""
        self._samples.append((received - sent, master_time - (sent + received) / 2))
        _, self.seconds = min(self._samples)


def shift(record: ClientRecord, seconds: float) -> None:
    """Move a record to a clock that is `seconds` ahead. Its latency does not change."""
    record.finished += seconds
    record.scheduled = record.finished - record.seconds
    if record.connected is not None:
        record.connected += seconds
    if record.sent is not None:
        record.sent += seconds
