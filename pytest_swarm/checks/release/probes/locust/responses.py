"""Observes the responses of the load and the sweeps together: their JSON shapes and their latencies. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence

from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Row, Subject, Weight, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SLOWER, SlowerRoute
from pytest_swarm.analysis.responses.differences import FACTOR
from pytest_swarm.analysis.responses.required_fields import missing_fields, required_fields
from pytest_swarm.checks.release.probes.locust.control import is_success
from swarm_loadgen.record import TYPES, ClientRecord
from swarm_loadgen.user_file.accepted import route_of

_NOTICEABLE_SECONDS = 1.0
"""A sweep has few samples, and a busy machine may delay them all by less."""
_WAIT_SECONDS = 5.0
"""Below this, a single slow request says little: starting tasks take the CPU of a small machine for seconds."""
_MIN_SAMPLES = 2
_UNKNOWN = "-"
_NULL = "null"
_Members = frozenset[tuple[str, str]]
"""The JSON paths of a response, each with its type."""


class Responses:
    def __init__(self) -> None:
        self._successes: dict[tuple[State, str], list[ClientRecord]] = defaultdict(list)

    def add(self, state: State, records: Iterable[ClientRecord]) -> None:
        for record in filter(is_success, records):
            self._successes[state, route_of(record)].append(record)

    def discard(self, state: State) -> None:
        for key in [key for key in self._successes if key[0] is state]:
            del self._successes[key]

    def rows(self, *, status_only: bool) -> Iterator[Row]:
        for (state, route), records in self._successes.items():
            # A new route has no usual shape or latency.
            if control := self._successes.get((State.OLD, route)):
                if not status_only:
                    yield from _shapes(state, route, records, control)
                yield from _waits(state, route, records, control)
        for slower in self.slower():
            example = Example(str(slower).removeprefix(f"{slower.route} "))
            yield failure(State.NEW, Subject(Aspect.LATENCY, slower.route), SLOWER, example, Weight.HINT)

    def slower(self) -> tuple[SlowerRoute, ...]:
        """Return the routes that are much slower on the new version, even in their fastest request."""
        on_new: dict[str, list[float]] = defaultdict(list)
        for (state, route), records in self._successes.items():
            if not state.has_old_server:
                on_new[route] += _latencies(records)
        found = []
        for route, samples in on_new.items():
            usual = _latencies(self._successes.get((State.OLD, route), ()))
            if not usual or len(samples) < _MIN_SAMPLES:
                continue
            before = min(usual)
            after = min(samples)
            if after > max(FACTOR * before, before + _NOTICEABLE_SECONDS):
                found.append(SlowerRoute(route=route, seconds_before=round(before, 3), seconds=round(after, 3)))
        return tuple(found)


def _latencies(records: Iterable[ClientRecord]) -> list[float]:
    return [record.seconds for record in records if record.timed]


def _waits(state: State, route: str, records: Sequence[ClientRecord], control: Sequence[ClientRecord]) -> Iterator[Row]:
    # In a mix, requests wait for our own cold copies and paused workers.
    if state.is_mix:
        return
    subject = Subject(Aspect.LATENCY, route)
    limit = max(FACTOR * max(_latencies(control), default=0.0), _WAIT_SECONDS)
    yield Row(state, subject, attempts=len(records))
    if waits := [seconds for seconds in _latencies(records) if seconds > limit]:
        example = Example(f"waited up to {max(waits):.1f} s", seconds=round(max(waits), 3))
        yield Row(state, subject, 0, len(waits), "wait", example, Weight.HINT)


def _shapes(
    state: State, route: str, records: Sequence[ClientRecord], control: Sequence[ClientRecord]
) -> Iterator[Row]:
    shapes = _count_shapes(records)
    usual = [dict(members) for members in _count_shapes(control)]
    if not (shapes and usual):
        return
    subject = Subject(Aspect.SHAPE, route)
    yield Row(state, subject, attempts=shapes.total())
    required = [key for key in required_fields(usual, _parent) if not key.endswith("*")]
    types = _constant_types(usual)
    nullable = {key for record in control if record.shape for key in record.shape.nullable}
    for members, count in shapes.items():
        shape = {key: types.get(key, own) if key in nullable and own not in TYPES else own for key, own in members}
        if change := next(_changes(shape, required, types), None):
            yield Row(state, subject, 0, count, change, Example(change), Weight.HINT)


def _count_shapes(records: Iterable[ClientRecord]) -> Counter[_Members]:
    shapes = Counter[_Members]()
    for record in records:
        if record.shape and record.shape.keys and not record.reading_limit:
            values = zip(record.shape.keys, (record.values or "").split(","), strict=False)
            nulls = {key: _NULL for key, value in values if value == "=null"}
            shapes[frozenset({**record.shape.types_by_key, **nulls}.items())] += 1
    return shapes


def _constant_types(usual: Sequence[dict[str, str]]) -> dict[str, str]:
    """Return the type of each member whose type never varied."""
    types = {}
    for key in sorted({key for shape in usual for key in shape}):
        first, *others = {shape[key] for shape in usual if key in shape}
        if first in TYPES and not others:
            types[key] = first
    return types


def _changes(shape: dict[str, str], required: Sequence[str], types: dict[str, str]) -> Iterator[str]:
    """Yield what could break a client. An added member and an empty list are normal."""
    for key, usual in types.items():
        own = shape.get(key, usual)
        # An empty string, list or object has no known type, but every number has one.
        if own != usual and (own != _UNKNOWN or usual == "n"):
            found = "no value" if own == _UNKNOWN else TYPES.get(own, own)
            yield f'has {found} instead of {TYPES[usual]} in "{key}"'
    for key in sorted(missing_fields(required, shape, _parent)):
        yield f'lacks "{key}" in its JSON'


def _parent(key: str) -> str:
    return key.rpartition(".")[0]
