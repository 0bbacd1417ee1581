"""Selects the request rate for a URL from its latency. Pure.

A short outage is seen only if a request falls into it, so a higher rate detects more. The selected rate keeps about
two requests in flight, which even a small staging server handles.
"""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.ledger import latency_percentile, nearest_rank
from pytest_swarm.watch.url_findings import as_sent
from swarm_loadgen.record import ANSWERED, ClientRecord

FIRST_RATE = 20.0
"""The rate until the latency is known."""
HIGHEST_RATE = 250.0
STREAM_RATE = 2.0
"""For streams and slow uploads, each of which may last for minutes."""
MOST_REQUESTS = 100_000
"""After this many requests, the rate drops to FIRST_RATE: a long deploy spends most of its time building an image."""
_CONCURRENCY = 2.0
_SLOWDOWN_FACTOR = 3.0
_TOLERATED_SECONDS = {50: 0.05, 95: 0.25, 100: 0.75}
"""Percentile -> how much its latency may rise. All are below the 1 s that a full listen backlog adds."""
_LATE_SECONDS = 0.02  # if the median request is sent later than this, this machine cannot keep up


def rate_for(records: Sequence[ClientRecord]) -> float:
    """Return the rate at which about two requests are in flight, within the bounds; less for very slow responses."""
    median = latency_percentile(map(as_sent, records), 50)
    if median is None:
        return FIRST_RATE
    if median > 1:
        return max(FIRST_RATE / median, 1.0)
    return min(max(_CONCURRENCY / max(median, 0.001), FIRST_RATE), HIGHEST_RATE)


def settle_rate(tried: float, slow: Sequence[ClientRecord], fast: Sequence[ClientRecord]) -> tuple[float, str]:
    """Return the final rate, and the reason if it is lower than the one that was tried.

    `slow` are the requests at the first rate, and `fast` those at the rate that was tried.
    """
    if lost := sum(record.request_class != ANSWERED for record in fast):
        return FIRST_RATE, f"{lost} of {len(fast)} requests failed at {tried:.0f} per second"
    late = nearest_rank((record.lateness for record in fast), 50)
    if late is None or late > _LATE_SECONDS:
        seconds = max((record.finished for record in fast), default=0.0) - min(
            (record.scheduled for record in fast), default=0
        )
        safe = len(fast) / seconds / 2 if seconds else 0.0
        return min(max(safe, FIRST_RATE), tried), f"this machine is too busy to send {tried:.0f} requests per second"
    for percent, tolerated in _TOLERATED_SECONDS.items():
        before = latency_percentile(map(as_sent, slow), percent)
        now = latency_percentile(map(as_sent, fast), percent)
        if before is None or now is None or now > max(_SLOWDOWN_FACTOR * before, before + tolerated):
            return FIRST_RATE, f"latency rises at {tried:.0f} requests per second"
    return tried, ""
