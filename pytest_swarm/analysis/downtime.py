"""Finds the longest downtime of a run. Pure."""

from __future__ import annotations

import itertools
import math
import operator
from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.analysis.entry import Entry
from swarm_loadgen.record import ANSWERED, Instant

Downtime = tuple[float, float]
"""Its seconds, and when it began."""
_scheduled = operator.attrgetter("scheduled")
_finished = operator.attrgetter("finished")


class Period(NamedTuple):
    """In seconds since the epoch."""

    since: float
    until: float

    def overlaps(self, began: float, ended: float) -> bool:
        return self.since <= ended and began <= self.until


def _seconds_within(periods: Sequence[Period], began: float, ended: float) -> float:
    """Return how much of the time from `began` to `ended` is in any of the periods."""
    seconds = 0.0
    for period in sorted(periods):
        seconds += max(min(period.until, ended) - max(period.since, began), 0.0)
        began = max(began, period.until)
    return seconds


def between_successes(entries: Sequence[Entry], since: float, accepted: Sequence[Period] = ()) -> Downtime:
    """For a load that never pauses. The `accepted` periods do not count, nor downtime that ended before `since`."""
    records = [entry.record for entry in entries]
    successes = sorted([entry.record for entry in entries if entry.request_class == ANSWERED], key=_finished)
    start = Instant(min(map(_scheduled, records)), min(records, key=_finished).end.stalled)
    last = successes[-1].end if successes else start
    # A request that was sent before the last response and hangs beyond it is not downtime: no more were sent.
    end = max((record.end for record in records if record.scheduled >= last.time), default=last)
    # Nor is the wait for slow responses after the load has ended.
    last_due = max(map(_scheduled, records))
    edges = [(start, successes[0].end), (last, end)] if successes else [(start, end)]
    longest = (-math.inf, end.time)
    # Stalls only shorten a gap, so most gaps need no closer look.
    inner = ((a.end, b.end) for a, b in itertools.pairwise(successes) if b.finished - a.finished >= longest[0])
    for earlier, later in itertools.chain(edges, inner):
        if earlier.time <= last_due and later.time > since:
            seconds = later.since(earlier) - _seconds_within(accepted, earlier.time, later.time)
            longest = max(longest, (seconds, earlier.time))
    return max(longest[0], 0.0), longest[1]


def while_requesting(entries: Sequence[Entry], since: float, accepted: Sequence[Period] = ()) -> Downtime:
    """For users who wait between their requests.

    Downtime begins with a request. It lasts while requests are in flight, and from one failure to the next, until one
    succeeds. A failure that the service also has without the change counts as a response.
    """
    ordered = sorted(entries, key=lambda entry: entry.record.finished)
    # For each request: the earliest start among itself and those that end after it.
    earliest = list(itertools.accumulate((entry.record.scheduled for entry in reversed(ordered)), min))[::-1]
    longest = (0.0, since)
    began = previous_end = -math.inf
    is_failing = False
    for entry, pending_since in zip(ordered, earliest, strict=True):
        has_failed = entry.is_lost and not entry.fails_anyway
        goes_on = is_failing and (has_failed or pending_since <= previous_end)
        if not goes_on:
            began = max(previous_end, pending_since)
        previous_end = entry.record.finished
        is_failing = has_failed
        if previous_end > since:
            longest = max(longest, (previous_end - began - _seconds_within(accepted, began, previous_end), began))
    return longest
