"""How many requests a second an address gets, by how fast it answers. Pure.

A short gap is seen only if a request falls into it, so more of them see more. The bounds keep it a visitor or two who
ask again at once: no test of capacity, and nothing that a small staging server would notice.
"""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.analysis.ledger import latency_percentile, nearest_rank
from pytest_swarm.analysis.url_findings import as_sent
from swarm_loadgen.record import ANSWERED, ClientRecord

FIRST_RATE = 20.0
"""Until it is known how fast it answers."""
HIGHEST_RATE = 250.0
STREAM_RATE = 2.0
"""For streams and slow uploads: each may last for minutes."""
MOST_REQUESTS = 100_000
"""After these a long command gets FIRST_RATE again: most of its time goes into building an image."""
_AT_ONCE = 2.0
_SLOWER = 3.0
_NOTICED = {50: 0.05, 95: 0.25, 100: 0.75}
"""How many seconds longer this percentile of the answers may take. A connection that finds no place waits for one."""
_LATE_SECONDS = 0.02


def rate_for(records: Sequence[ClientRecord]) -> float:
    """The rate at which about two requests are open at any time, within the bounds. Slow answers never are a crowd."""
    median = latency_percentile(map(as_sent, records), 50)
    if median is None:
        return FIRST_RATE
    if median > 1:
        return max(FIRST_RATE / median, 1.0)
    return min(max(_AT_ONCE / max(median, 0.001), FIRST_RATE), HIGHEST_RATE)


def settle_rate(tried: float, slowly: Sequence[ClientRecord], quickly: Sequence[ClientRecord]) -> tuple[float, str]:
    """The rate to stay at after one was tried, and in a few words why it is lower; empty if it is not.

    `slowly` and `quickly` are the requests at the first rate and at the one that was tried.
    """
    if lost := sum(record.request_class != ANSWERED for record in quickly):
        return FIRST_RATE, f"{lost} of {len(quickly)} requests at {tried:.0f} a second were turned away"
    late = nearest_rank((record.lateness for record in quickly), 50)
    if late is None or late > _LATE_SECONDS:
        due = [record.scheduled for record in quickly]
        taken = max((record.finished for record in quickly), default=0.0) - min(due, default=0.0)
        managed = len(quickly) / taken / 2 if taken else 0.0
        return min(max(managed, FIRST_RATE), tried), f"this machine is too busy to send {tried:.0f} requests a second"
    for percent, noticed in _NOTICED.items():
        before, now = (latency_percentile(map(as_sent, each), percent) for each in (slowly, quickly))
        if before is None or now is None or now > max(_SLOWER * before, before + noticed):
            return FIRST_RATE, f"answers take longer at {tried:.0f} requests a second"
    return tried, ""
