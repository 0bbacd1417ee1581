"""Finds the routes of a Locust file that stopped succeeding, or being requested, without any loss. Pure."""

from __future__ import annotations

import bisect
import itertools
import math
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.locustfile import RejectedRoute
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.responses.significance import Share, has_risen, is_significant
from swarm_loadgen.record import ACCEPTED, ANSWERED, ClientRecord
from swarm_loadgen.user_file.accepted import route_of

_OFTEN = 5
_MIN_FAMILY = 9
_MIN_REJECTIONS = 3


class _Settled(NamedTuple):
    """The time from the end of an operation until the next one, such as its rollback."""

    since: float
    until: float


class RouteHistory:
    """The requests of each route around a change that `began` at this time."""

    def __init__(self, records: Iterable[ClientRecord], began: float, operations: Iterable[Operation]) -> None:
        ordered = sorted(records, key=lambda record: record.scheduled)
        self._began = began
        self._times = [record.scheduled for record in ordered]
        # If another client made the change, its end is unknown.
        middle = (began + max(self._times, default=began)) / 2
        self._periods = _settled_periods(operations) or [_Settled(middle, math.inf)]
        self._routes: dict[str, list[ClientRecord]] = defaultdict(list)
        for record in ordered:
            self._routes[route_of(record)].append(record)

    def only_at_start(self) -> Iterator[str]:
        """Yield the routes that only `on_start` requested, and only before the change."""
        for route, records in self._routes.items():
            if all(record.in_start and record.scheduled < self._began for record in records):
                yield route

    def vanished(self) -> Iterator[str]:
        """Yield the routes that tasks requested often before the change, and never after it."""
        for route, records in self._routes.items():
            times = [record.scheduled for record in records if not record.in_start]
            was_frequent = bisect.bisect_left(times, self._began) >= _OFTEN
            if was_frequent and any(self._has_vanished(times, period) for period in self._periods):
                yield route

    def rejected(self) -> Iterator[RejectedRoute]:
        """Yield the routes whose accepted statuses have replaced their successes, wholly or in part."""
        single = list(self._rejected_among(self._routes))
        yield from single
        # Paths with names, such as /users/alice, are too rare to show anything alone.
        broken = {rejected.route for rejected in single if rejected.is_broken}
        families: dict[str, list[ClientRecord]] = defaultdict(list)
        for route, family in families_of(self._routes.keys() - broken).items():
            families[family] += self._routes[route]
        yield from self._rejected_among(families)

    def _rejected_among(self, routes: Mapping[str, Sequence[ClientRecord]]) -> Iterator[RejectedRoute]:
        for route, records in sorted(routes.items()):
            served = [record for record in records if record.request_class == ANSWERED]
            served.sort(key=lambda record: record.scheduled)
            candidates = [self._final_rejections(route, served, period) for period in self._periods]
            candidates.append(self._more_rejections(route, served))
            if found := list(filter(None, candidates)):
                yield max(found, key=lambda rejected: rejected.is_broken)

    def _has_vanished(self, times: Sequence[float], period: _Settled) -> bool:
        count = bisect.bisect_left(times, period.until)
        last = times[count - 1]
        # The next change may end a period before any user has sent a request.
        if last < self._began and period.until == math.inf:
            return True
        until_last = bisect.bisect_right(self._times, last)
        after_last = bisect.bisect_left(self._times, period.until) - until_last
        return last < period.since and is_significant(count, until_last, after_last)

    def _final_rejections(self, route: str, served: Sequence[ClientRecord], period: _Settled) -> RejectedRoute | None:
        records = [record for record in served if record.scheduled < period.until]
        final = list(itertools.takewhile(_is_rejected, reversed(records)))
        earlier = records[: len(records) - len(final)]
        if len(final) < _MIN_REJECTIONS or not earlier or earlier[-1].scheduled >= period.since:
            return None
        # A rate limit rejects in bursts, and a quota or the stock may have run out before the change.
        bursts = [len(list(burst)) for is_rejected, burst in itertools.groupby(earlier, _is_rejected) if is_rejected]
        bursts.append(sum(record.finished < self._began for record in final))
        before = _share([record for record in records if record.finished < self._began])
        ran_out = bursts[-1] >= _MIN_REJECTIONS and bursts[-1] == before.part
        is_unusual = len(final) > 2 * max(bursts) and not ran_out
        is_broken = is_unusual and is_significant(len(final), len(final), len(earlier), _share(earlier).part)
        return _rejected_route(route, final, before, is_broken=is_broken)

    def _more_rejections(self, route: str, served: Sequence[ClientRecord]) -> RejectedRoute | None:
        before = _share([record for record in served if record.finished < self._began])
        later = [record for record in served if record.finished >= self._began]
        return _rejected_route(route, later, before, is_broken=False) if has_risen(before, _share(later)) else None


def families_of(routes: Collection[str]) -> dict[str, str]:
    """Return the longest pattern that each route shares with many others, such as `GET /users/*`, if there is one."""
    members: dict[str, set[str]] = defaultdict(set)
    for route in routes:
        for slash in re.finditer("/", route):
            members[f"{route[: slash.end()]}*"].add(route)
    families: dict[str, str] = {}
    for pattern in sorted(members, key=len, reverse=True):
        remaining = [route for route in members[pattern] if route not in families]
        if len(remaining) >= _MIN_FAMILY:
            families |= dict.fromkeys(remaining, pattern)
    return families


def frequent_routes(records: Iterable[ClientRecord], users: int) -> set[str]:
    """Return the routes that tasks requested often, or once for each of a few users."""
    counts = Counter(route_of(record) for record in records if not record.in_start)
    return {route for route, count in counts.items() if count > 1 and count >= min(_OFTEN, users)}


def _settled_periods(operations: Iterable[Operation]) -> list[_Settled]:
    changes = [each for each in operations if not each.is_fault and each.kind is not OperationKind.MIGRATION]
    periods = []
    for change in changes:
        if any(other.started < change.finished < other.finished for other in changes):
            continue
        later = (other.started for other in changes if other.started >= change.finished)
        periods.append(_Settled(change.finished, min(later, default=math.inf)))
    return periods


def _is_rejected(record: ClientRecord) -> bool:
    return record.error == ACCEPTED


def _share(records: Sequence[ClientRecord]) -> Share:
    return Share(sum(map(_is_rejected, records)), len(records))


def _rejected_route(route: str, records: Sequence[ClientRecord], before: Share, *, is_broken: bool) -> RejectedRoute:
    return RejectedRoute(
        route=route,
        statuses=tuple(sorted({record.status or 0 for record in records if _is_rejected(record)})),
        rejected=_share(records).part,
        requests=len(records),
        rejected_before=before.part,
        requests_before=before.total,
        is_broken=is_broken,
    )
