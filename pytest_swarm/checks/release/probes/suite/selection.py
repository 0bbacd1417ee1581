"""Chooses the tests that can still reveal something new in a combination of versions."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence, Set

from pytest_swarm.checks.release.probes.suite.traffic import RouteBaseline, ServedExchange

Requests = Mapping[str, Sequence[ServedExchange]]
"""The exchanges of each test in the control."""


def covering(features: Mapping[str, Set[Hashable]]) -> set[str]:
    """Return a small set of tests that together have all features (a greedy set cover)."""
    chosen = set()
    left = {name: set(own) for name, own in features.items() if own}
    while left:
        chosen.add(best := max(left, key=lambda name: len(left[name])))
        left = {name: rest for name, own in left.items() if (rest := own - left[best])}
    return chosen


def for_routes(requests: Requests, baseline: RouteBaseline, done: Iterable[ServedExchange] = ()) -> set[str]:
    """Return tests that cover each kind of request that is not `done`."""
    known = set(map(baseline.kind_of, done))
    return covering({name: set(map(baseline.kind_of, own)) - known for name, own in requests.items()})


def for_alternation(requests: Requests, baseline: RouteBaseline) -> Collection[str]:
    """Return tests that cover consecutive writes and consecutive reads, which a split by method does not separate."""
    if any(own and _changes_existing_row(own[0]) for own in requests.values()):
        return requests.keys()

    def kind(test: str, served: ServedExchange) -> Hashable:
        writes = [served] if served.request.is_write else []
        return baseline.kind_of(served), frozenset(baseline.constants_of(test, writes))

    def handovers(test: str) -> set[Hashable]:
        pairs = itertools.pairwise(requests[test])
        alike = ((first, second) for first, second in pairs if first.request.is_write == second.request.is_write)
        return {(kind(test, first), kind(test, second)) for first, second in alike}

    return covering({name: handovers(name) for name in requests})


def _changes_existing_row(first: ServedExchange) -> bool:
    """Whether a test's first request changes an existing row, so that the test depends on another one."""
    return first.request.is_write and first.result.is_good and "*" in first.route
