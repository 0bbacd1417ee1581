"""Decides whether an open load overloads the application before any change, and which rate it would sustain. Pure.

A healthy load is accepted at once. An overload must last for three periods in a row without recovering, which neither
a pause of the machine nor a cold start does.
"""

from __future__ import annotations

import dataclasses
import enum
import math
from collections import Counter
from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.responses.changes import Endpoint
from pytest_swarm.runtime.messages import Message
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, REFUSED, UNSENT, ClientRecord

LOWEST_RATE = 1.0
"""A lower rate would miss most outages."""
DECISION_SECONDS = 45.0
_SLOWDOWN = 2.0
"""A request's delay is the part of its latency beyond this multiple of its route's latency without load."""
_JITTER = 1.25  # a smaller multiple, within which the load is accepted without a closer look
_NOISE_SECONDS = 0.1
_OVERLOAD_SECONDS = 1.0
_FAILURE_SHARE = 0.1
_BROKEN_AFTER = 3  # a route that fails this often and never succeeds is broken at any rate
_PERIOD_SECONDS = 2.0
_PERIOD_REQUESTS = 5
_RECOVERY = 0.8  # a delay that falls below this share of its peak is a backlog that drains
_HEADROOM = 0.5  # the update takes tasks away, and the replay adds requests


@dataclasses.dataclass(frozen=True)
class Overload:
    """The signs of an overload at `rate`, and a rate that the application should sustain."""

    rate: float
    symptom: str
    sustainable: float

    @property
    def can_lower(self) -> bool:
        return self.sustainable < self.rate

    @property
    def message(self) -> Message:
        advice = "use {use.rate:{lower}}" if self.can_lower else "give it more resources, or request faster routes"
        template = "the load of {rate:g} per second overloads the application before the release ({symptom}): "
        return Message(template + advice, rate=self.rate, symptom=self.symptom, lower=f"{self.sustainable:g}")


class LoadCapacity(enum.Enum):
    SUFFICIENT = enum.auto()
    UNKNOWN = enum.auto()


class _TimedRequest(NamedTuple):
    finished: float
    seconds: float
    alone: float
    has_failed: bool


def assess(
    records: Sequence[ClientRecord], settings: LoadSettings, now: float, *, must_decide: bool = False
) -> Overload | LoadCapacity:
    """Judge the requests that have ended by `now`. With `must_decide`, the result is never UNKNOWN."""
    undecided = LoadCapacity.SUFFICIENT if must_decide else LoadCapacity.UNKNOWN
    rate = settings.rate
    samples = _samples(records, settings)
    if rate is None or not samples:
        return LoadCapacity.SUFFICIENT
    usual = median(sample.alone for sample in samples)
    length = max(_PERIOD_SECONDS, _PERIOD_REQUESTS / rate, 1.5 * usual)
    periods = [[sample for sample in samples if age <= (now - sample.finished) / length < age + 1] for age in (2, 1, 0)]
    latest = samples[-max(_PERIOD_REQUESTS, round(rate / 2)) :]
    if _delay(latest, _JITTER) <= _NOISE_SECONDS and not _fails(periods[-1]):
        # Only a request that was sent after the first response has met as many others as later ones will.
        has_peaked = samples[-1].finished - samples[-1].seconds >= samples[0].finished
        return LoadCapacity.SUFFICIENT if has_peaked or usual <= _NOISE_SECONDS else undecided
    if all(periods) and now - samples[0].finished >= 2.5 * length:
        delays = [_delay(period) for period in periods]
        is_slow = min(delays) > _OVERLOAD_SECONDS and _delay(latest) >= _RECOVERY * max(delays)
        if is_slow or all(map(_fails, periods)):
            return _overload(rate, [sample for period in periods for sample in period], now)
        if not _fails(periods[-1]) and delays[-1] <= min(delays[0] + _NOISE_SECONDS, _OVERLOAD_SECONDS):
            return LoadCapacity.SUFFICIENT
    if must_decide and _delay(latest) > _OVERLOAD_SECONDS:
        return _overload(rate, samples, now)
    return undecided


def _samples(records: Sequence[ClientRecord], settings: LoadSettings) -> list[_TimedRequest]:
    """Return the requests that say something about the application's capacity, in the order in which they ended."""
    alone: dict[Endpoint, float] = {
        (route.method, route.name): route.seconds for route in settings.routes if route.seconds
    }
    served = set()
    for record in records:
        if record.request_class == ANSWERED:
            served.add(route := (record.method, record.path))
            alone[route] = min(alone.get(route, math.inf), record.seconds - record.lateness)
    counts = Counter((record.method, record.path) for record in records)
    samples = (
        _TimedRequest(record.finished, record.seconds - record.lateness, alone[route], record.request_class != ANSWERED)
        for record in records
        if (route := (record.method, record.path)) in served or (route in alone and counts[route] < _BROKEN_AFTER)
        if _may_depend_on_rate(record)
    )
    return sorted(samples)


def _may_depend_on_rate(record: ClientRecord) -> bool:
    """A closed port, a rejection and a wrong page are the same at any rate."""
    if record.request_class == HTTP_ERROR:
        return record.status == 429 or (record.status or 0) >= 500
    return record.request_class not in (REFUSED, UNSENT)


def _delay(samples: Sequence[_TimedRequest], slowdown: float = _SLOWDOWN) -> float:
    return median(sample.seconds - slowdown * sample.alone for sample in samples)


def _fails(samples: Sequence[_TimedRequest]) -> bool:
    return sum(sample.has_failed for sample in samples) >= max(2, _FAILURE_SHARE * len(samples))


def _overload(rate: float, samples: Sequence[_TimedRequest], now: float) -> Overload:
    failed = sum(sample.has_failed for sample in samples)
    throughput = min((len(samples) - failed) / max(now - samples[0].finished, _PERIOD_SECONDS), rate)
    if _fails(samples):
        symptom = f"{failed} of {len(samples)} requests failed that succeed alone"
    else:
        latest = samples[-_PERIOD_REQUESTS:]
        seconds = median(sample.seconds for sample in latest)
        alone = median(sample.alone for sample in latest)
        symptom = f"latency rose from {alone:.2f} s to {seconds:.1f} s"
    return Overload(rate, symptom, max(math.floor(_HEADROOM * throughput), LOWEST_RATE))
