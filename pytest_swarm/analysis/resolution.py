"""The resolution of a run: the shortest downtime that it would have detected. Pure.

Downtime is detected if a new connection is attempted during it.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Iterable

from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import operations_in
from swarm_loadgen.record import UNSENT

_MISS_PROBABILITY = 0.05


def resolution_line(ledger: Ledger) -> str:
    """Format the resolution during the changes; empty if there is none."""
    seconds = shortest_gap_seen(ledger)
    return (
        "" if seconds is None else f"downtime of {milliseconds(seconds)} would have been detected with 95% probability"
    )


def shortest_gap_seen(ledger: Ledger) -> float | None:
    """Return the shortest downtime during the changes that is detected with 95 % probability, if there is one."""
    changes = [operation for operation in operations_in(ledger.phases) if not operation.is_fault]
    if not changes:
        return None
    # A request on a keep-alive connection cannot be refused.
    sent = (entry.record for entry in ledger.entries if entry.request_class != UNSENT and not entry.record.reused)
    # A busy machine may send a request later than scheduled. A sum with 0 would only take memory.
    moments = (record.scheduled + record.lateness if record.lateness else record.scheduled for record in sent)
    return shortest_seen(moments, min(change.started for change in changes), max(change.finished for change in changes))


def milliseconds(seconds: float) -> str:
    """Format a duration, rounding up."""
    return f"{max(1, math.ceil(round(seconds * 1000, 3)))} ms"


def shortest_seen(moments: Iterable[float], started: float, finished: float) -> float | None:
    """Return the resolution of requests that were sent at these times.

    Downtime of g seconds goes undetected if it starts within the first d - g seconds of a pause of d seconds between
    two requests. The result is the g for which these intervals add up to 5 % of the time.
    """
    within = sorted(moment for moment in moments if started < moment < finished)
    if not within or finished <= started:
        return None
    edges = [started, *within, finished]
    pauses: list[float] = sorted(map(operator.sub, edges[1:], edges), reverse=True)
    allowed = _MISS_PROBABILITY * (finished - started)
    total = 0.0
    for count, pause in enumerate(pauses, 1):
        total += pause
        gap = (total - allowed) / count
        if count == len(pauses) or gap >= pauses[count]:
            return max(gap, 0.0)
    return None
