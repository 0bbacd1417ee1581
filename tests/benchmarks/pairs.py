"""Scenarios that cover every pair of values: the Cartesian product has more than a million cells."""

from __future__ import annotations

from allpairspy import AllPairs

from pytest_swarm.bench.scenarios import MATRIX, Event, Scenario, TrafficKind

DIMENSIONS = {
    "event": list(Event),
    "order": ["stop-first", "start-first"],
    "parallelism": [1, 3],
    "delay": [0.0, 2.0],
    "grace": [None, 2.0],
    "healthcheck": [False, True],
    "graceful": [False, True],
    "listens_after": [0.0, 0.2, 1.0, 5.0],
    "responds_after": [0.1, 1.0, 5.0, 15.0],
    "traffic": list(TrafficKind),
    "replicas": [1, 3, 10],
}


def all_pairs() -> tuple[Scenario, ...]:
    """The matrix of `swarm-rollout bench`, followed by the scenarios that complete the pairs."""
    pairs = [Scenario(**dict(zip(DIMENSIONS, row, strict=True))) for row in AllPairs(list(DIMENSIONS.values()))]
    return tuple(dict.fromkeys([*MATRIX.values(), *pairs]))
