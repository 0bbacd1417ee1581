"""Indexes a run's requests once for all services, so that none of them has to scan the ledger. Pure."""

from __future__ import annotations

import dataclasses
import functools
import itertools
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes.loss_outages import LossOutage, outages_of
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.responses.changes import Endpoint, endpoint_of
from swarm_loadgen.record import ANSWERED, HTTP_ERROR

MIN_KEEP_ALIVE_SECONDS = 1.0
"""After a longer pause, a connection may have met a keep-alive timeout."""


@dataclasses.dataclass(frozen=True)
class Traffic:
    """What the ledger shows, whichever service is examined."""

    ledger: Ledger

    @functools.cached_property
    def entries(self) -> list[Entry]:
        """All requests, in the order in which they were sent."""
        return sorted(self.ledger.entries, key=sent_at)

    @functools.cached_property
    def successes(self) -> list[Entry]:
        """In the order in which they were sent."""
        return [entry for entry in self.entries if entry.request_class == ANSWERED]

    @functools.cached_property
    def pauses(self) -> Mapping[str, float]:
        """How long a reused connection had been idle, by request id."""
        last_used: dict[object, float] = {}
        pauses = {}
        for entry in self.entries:
            record = entry.record
            connection = record.local_port, record.connected
            if connection in last_used:
                pauses[record.request_id] = record.scheduled - last_used[connection]
            if record.local_port:
                last_used[connection] = record.finished
        return pauses

    @functools.cached_property
    def longest_survived_pause(self) -> float:
        return max((self.pauses.get(entry.record.request_id, 0.0) for entry in self.successes), default=0.0)

    @functools.cached_property
    def first_successes(self) -> Mapping[str, float]:
        """When the first successful request of each task was sent."""
        return {task_id: sent_at(entry) for entry in reversed(self.successes) for task_id in entry.task_ids}

    @functools.cached_property
    def route_successes(self) -> Mapping[Endpoint, Sequence[Entry]]:
        by_route = defaultdict(list)
        for entry in self.successes:
            by_route[endpoint_of(entry.record)].append(entry)
        return by_route

    @functools.cached_property
    def outages(self) -> Mapping[str, LossOutage]:
        return outages_of(self.ledger.entries)

    @functools.cached_property
    def failing_before(self) -> set[str]:
        """The tasks that lost requests before the change."""
        return {task_id for entry in self.ledger.losses if entry.was_lost_before for task_id in entry.task_ids}

    @functools.cached_property
    def error_spans(self) -> Mapping[Endpoint, tuple[float, float]]:
        """When the first error response of each route arrived, and when the request of its last one was sent."""
        spans: dict[Endpoint, tuple[float, float]] = {}
        for entry in self.entries:
            if entry.request_class == HTTP_ERROR:
                route = endpoint_of(entry.record)
                first = spans[route][0] if route in spans else entry.record.finished
                spans[route] = first, sent_at(entry)
        return spans

    @functools.cached_property
    def success_times(self) -> Mapping[Endpoint, Sequence[float]]:
        """When the successful requests of each route were sent."""
        return {route: list(map(sent_at, entries)) for route, entries in self.route_successes.items()}

    @functools.cached_property
    def slowest_success(self) -> Entry | None:
        return max(self.successes, key=lambda entry: entry.record.seconds, default=None)

    @functools.cached_property
    def _series(self) -> list[list[int]]:
        """The positions in `successes`, grouped by route and known tasks."""
        series = defaultdict(list)
        for position, entry in enumerate(self.successes):
            series[endpoint_of(entry.record), entry.task_ids].append(position)
        return list(series.values())

    def bounding_successes(self, moments: Collection[float]) -> list[Entry]:
        """Split the run at the moments, and return each period's first and last success per route and known tasks.

        Each moment is a period of its own. The result is in the order of `successes`.
        """
        cuts = {0, len(self.successes)}
        for moment in moments:
            cuts.add(bisect_left(self.successes, moment, key=sent_at))
            cuts.add(bisect_right(self.successes, moment, key=sent_at))
        positions: set[int] = set()
        for series in self._series:
            bounds = sorted({bisect_left(series, cut) for cut in cuts})
            for start, end in itertools.pairwise(bounds):
                positions |= {series[start], series[end - 1]}
        return [self.successes[position] for position in sorted(positions)]

    def routes_served_between(self, since: float, until: float) -> Iterator[Endpoint]:
        """Yield the routes with a success that was sent after `since`, and ended before `until`."""
        for route, times in self.success_times.items():
            sent = self.route_successes[route][bisect_right(times, since) : bisect_left(times, until)]
            if any(entry.record.finished < until for entry in sent):
                yield route

    def sent_since(self, moment: float) -> list[Entry]:
        return self.entries[bisect_left(self.entries, moment, key=sent_at) :]


def sent_at(entry: Entry) -> float:
    return entry.record.scheduled
