"""Finds the longest downtime since a deploy began, and whether it stands out. Pure."""

from __future__ import annotations

import dataclasses
import itertools
import operator
from collections.abc import Iterable, Iterator

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from swarm_loadgen.record import ANSWERED

_LONG_SECONDS = 1.0
_LONG_FACTOR = 3.0
"""An outage is long only if it is this many times the longest interval between responses before the deploy."""
_LAST_LOST = 3
"""This many lost requests at the end mean that the service did not recover."""


@dataclasses.dataclass(frozen=True)
class Outage:
    """A period without a successful response."""

    started: float
    seconds: float
    is_long: bool
    """Whether it is long for this service, and requests were sent during it."""
    is_open: bool
    """Whether it lasted until the run ended."""


def outage_of(ledger: Ledger, began: float) -> Outage:
    """Return the longest outage since the deploy began."""
    since_began = ledger if ledger.untouched_until == began else dataclasses.replace(ledger, untouched_until=began)
    seconds, started = since_began.longest_silence
    last = sorted(ledger.entries, key=operator.attrgetter("record.scheduled"))[-_LAST_LOST:]
    if last and all(entry.is_lost for entry in last):
        since = max(_successes(ledger), default=began)
        lasted = max(entry.record.finished for entry in ledger.entries) - since
        # A service that loses requests now and then may lose the last ones by chance, but not for this long.
        if since <= started or lasted >= _LONG_SECONDS:
            return Outage(since, lasted, True, is_open=True)
    is_long = (
        seconds >= _LONG_SECONDS
        and seconds >= _LONG_FACTOR * _longest_interval(_successes(ledger), began)
        and any(
            _overlap(entry, started, started + seconds) >= (0 if entry.is_lost else seconds / 2)
            for entry in ledger.entries
        )
    )
    return Outage(started, seconds, is_long, is_open=False)


def _overlap(entry: Entry, started: float, finished: float) -> float:
    return min(entry.record.finished, finished) - max(entry.record.scheduled, started)


def _successes(ledger: Ledger) -> Iterator[float]:
    return (entry.record.finished for entry in ledger.entries if entry.request_class == ANSWERED)


def _longest_interval(moments: Iterable[float], until: float) -> float:
    earlier = sorted(moment for moment in moments if moment < until)
    return max((following - moment for moment, following in itertools.pairwise(earlier)), default=0.0)
