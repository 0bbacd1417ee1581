"""How short a gap a run would have seen. Pure.

A gap is a time in which whoever asks is turned away. It is seen if a request is sent within it.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterable

from pytest_swarm.analysis.ledger import Ledger
from swarm_loadgen.record import UNSENT

UNSEEN_SHARE = 0.05
"""A gap of the length that is named escapes once in twenty times."""


def resolution_line(ledger: Ledger) -> str:
    """Say how short a gap during the changes would have been seen; empty if none would, or nothing was changed."""
    seconds = shortest_gap_seen(ledger)
    return "" if seconds is None else f"a gap of {milliseconds(seconds)} would have been seen, 19 times out of 20"


def shortest_gap_seen(ledger: Ledger) -> float | None:
    """How many seconds a gap during the changes had to last to be seen 19 times out of 20; None if none would be."""
    changes = [each for phase in ledger.phases for each in phase.operations if not each.is_fault]
    if not changes:
        return None
    # Whoever is connected already is not turned away at the door.
    sent = [entry.record for entry in ledger.entries if entry.request_class != UNSENT and not entry.record.reused]
    # Not when they were due: a busy machine may have sent them later.
    moments = (record.scheduled + record.lateness for record in sent)
    return shortest_seen(moments, min(each.started for each in changes), max(each.finished for each in changes))


def milliseconds(seconds: float) -> str:
    """Write a time, never shorter than it is."""
    return f"{max(1, math.ceil(round(seconds * 1000, 3)))} ms"


def shortest_seen(moments: Iterable[float], started: float, finished: float) -> float | None:
    """The same for requests sent at these moments.

    A gap of g seconds that may begin at any time escapes for d - g seconds of each pause of d seconds between two
    requests. The result is the g for which this adds up to a twentieth of the time.
    """
    within = sorted(moment for moment in moments if started < moment < finished)
    if not within or finished <= started:
        return None
    edges = [started, *within, finished]
    pauses = sorted((later - earlier for earlier, later in itertools.pairwise(edges)), reverse=True)
    allowed = UNSEEN_SHARE * (finished - started)
    total = 0.0
    for count, pause in enumerate(pauses, 1):
        total += pause
        gap = (total - allowed) / count
        if count == len(pauses) or gap >= pauses[count]:
            return max(gap, 0.0)
    return None
