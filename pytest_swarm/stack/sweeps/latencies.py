"""Finds the routes that are much slower on the new version, even in their fastest request. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from pytest_swarm.analysis.audits.release.sweeps import SlowerRoute
from pytest_swarm.analysis.responses.differences import FACTOR
from swarm_loadgen.record import ANSWERED
from swarm_loadgen.sweep.messages import Step
from swarm_loadgen.user_file.accepted import route_of

_NOTICEABLE_SECONDS = 1.0
"""A sweep has few samples, and a busy machine may delay them all by less."""
_MIN_SAMPLES = 2


class Latencies:
    def __init__(self) -> None:
        self._old: dict[str, list[float]] = defaultdict(list)
        self._new: dict[str, list[float]] = defaultdict(list)

    def add(self, steps: Iterable[Step], *, is_new: bool) -> None:
        routes = self._new if is_new else self._old
        for step in steps:
            for record in step.records:
                if record.request_class == ANSWERED and record.timed:
                    routes[route_of(record)].append(record.seconds)

    def slower(self) -> tuple[SlowerRoute, ...]:
        found = []
        for route, samples in self._new.items():
            if route not in self._old or len(samples) < _MIN_SAMPLES:
                continue
            before = min(self._old[route])
            after = min(samples)
            if after > max(FACTOR * before, before + _NOTICEABLE_SECONDS):
                found.append(SlowerRoute(route=route, seconds_before=round(before, 3), seconds=round(after, 3)))
        return tuple(found)
