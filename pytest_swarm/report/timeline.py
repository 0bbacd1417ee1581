"""Lays out the figure of a run: a bar for each request, a band for each operation, and rates over time. Pure.

All times are seconds since the run's `origin`, the moment at which its first request was due.
"""

from __future__ import annotations

import dataclasses
import heapq
import math
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger, latency_percentile
from pytest_swarm.analysis.phases import Operation
from swarm_loadgen.record import ANSWERED, CLASSES, UNSENT

# Rates are counted in bins: of the shortest of these lengths that needs at most so many bins.
_BIN_SECONDS = (0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 600.0, 3600.0)
_BINS_MAX = 60
# Each lane needs room for its name: at least two rows, and at least this fraction of all rows.
_LANES_READABLE = 40

OPERATION, FAULT, PART = "operation", "fault", "part"

Span = tuple[float, float]


@dataclasses.dataclass(frozen=True)
class Bar:
    """One request, from its start to its end on the client. It has a row in the lane of the task that received it."""

    entry: Entry
    started: float
    finished: float
    row: int

    @property
    def wait(self) -> Bar:
        """The part of it in which the ingress held the request, which is the first after the client began with it."""
        record = self.entry.record
        started = self.started + record.lateness
        finished = min(started + (record.held_seconds or 0.0), self.finished)
        return dataclasses.replace(self, started=started, finished=finished)


@dataclasses.dataclass(frozen=True)
class Lane:
    """The rows of one task, at least as many as it had requests at once. `node` is empty if it is not known."""

    node: str
    task: str
    first_row: int
    rows: int

    @property
    def middle(self) -> float:
        return self.first_row + (self.rows - 1) / 2


@dataclasses.dataclass(frozen=True)
class Band:
    """Something that went on during the requests. Its kind is OPERATION, FAULT or PART, the replacement of one slot."""

    name: str
    started: float
    finished: float
    row: int
    kind: str


@dataclasses.dataclass(frozen=True)
class Bin:
    """The requests that ended within one span of time: their rates by class, and how long the answered ones took."""

    started: float
    seconds: float
    rates: Mapping[str, float]
    p50: float | None
    p99: float | None


@dataclasses.dataclass(frozen=True)
class Timeline:
    """Everything that the figure of a run shows. `origin` is in seconds since the epoch; row 0 is at the top."""

    origin: float
    seconds: float
    lanes: tuple[Lane, ...]
    bars: tuple[Bar, ...]
    bands: tuple[Band, ...]
    bins: tuple[Bin, ...]

    @property
    def rows(self) -> int:
        return max((lane.first_row + lane.rows for lane in self.lanes), default=0)


def draw_up(ledger: Ledger, operations: Sequence[Operation]) -> Timeline:
    """Lay out the requests of a run, and its operations as far as they fall into it."""
    records = [entry.record for entry in ledger.entries]
    origin = min((record.scheduled for record in records), default=0.0)
    seconds = max((record.finished for record in records), default=origin) - origin
    lanes, bars = _lay_out(ledger, origin)
    bands = _bands(operations, origin, seconds)
    return Timeline(origin, seconds, lanes, bars, bands, _bins(bars, seconds))


def pack(spans: Sequence[Span]) -> list[int]:
    """Return a row for each span, in the given order: the lowest that is free, so that no two spans overlap."""
    rows = [0] * len(spans)
    busy: list[tuple[float, int]] = []
    free: list[int] = []
    for index in sorted(range(len(spans)), key=lambda each: spans[each]):
        started, finished = spans[index]
        while busy and busy[0][0] <= started:
            heapq.heappush(free, heapq.heappop(busy)[1])
        rows[index] = heapq.heappop(free) if free else len(busy)
        heapq.heappush(busy, (finished, rows[index]))
    return rows


def _lay_out(ledger: Ledger, origin: float) -> tuple[tuple[Lane, ...], tuple[Bar, ...]]:
    members: dict[tuple[str, str], list[tuple[Entry, Span]]] = defaultdict(list)
    for entry in ledger.entries:
        members[_lane_of(entry)].append((entry, _span(entry, origin)))
    # The tasks of each node in the order of their first requests; last, the requests of which no node is known.
    order = sorted(members, key=lambda lane: (not lane[0], lane[0], min(span for _, span in members[lane]), lane[1]))
    rows = {lane: pack([span for _, span in members[lane]]) for lane in order}
    least = max(2, sum(max(each) + 1 for each in rows.values()) // _LANES_READABLE)
    lanes: list[Lane] = []
    bars: list[Bar] = []
    first_row = 0
    for node, task in order:
        lane = Lane(node, task, first_row, max(least, max(rows[node, task]) + 1))
        bars += [
            Bar(entry, *span, first_row + row)
            for (entry, span), row in zip(members[node, task], rows[node, task], strict=True)
        ]
        lanes.append(lane)
        first_row += lane.rows
    return tuple(lanes), tuple(bars)


def _lane_of(entry: Entry) -> tuple[str, str]:
    """Return the node and the task that first received a request, by the service's log or by the answer."""
    events = entry.received or entry.finished
    if events:
        return events[0].node, events[0].task
    if entry.request_class == UNSENT:
        return "", "never sent"
    if entry.led_to and not entry.is_logged:
        return entry.led_to.node, entry.led_to.task
    if entry.record.task:
        return "", entry.record.task
    host = entry.record.target.rpartition(":")[0] or entry.record.target
    return "", f"reached no task, {host}" if entry.is_logged else f"sent to {host}"


def _span(entry: Entry, origin: float) -> Span:
    finished = entry.record.finished - origin
    return finished - entry.record.seconds, finished


def _bands(operations: Sequence[Operation], origin: float, seconds: float) -> tuple[Band, ...]:
    within = [
        (each, span) for each in operations if (span := _clip(each.started - origin, each.finished - origin, seconds))
    ]
    wholes = [(each.name, span, FAULT if each.is_fault else OPERATION) for each, span in within]
    rows = pack([span for _, span in within])
    parts = [
        (part.slot, span, PART)
        for each, _ in within
        for part in each.replacements
        if (span := _clip(part.started - origin, part.finished - origin, seconds))
    ]
    first_row = max(rows, default=-1) + 1
    rows += [first_row + row for row in pack([span for _, span, _ in parts])]
    return tuple(Band(name, *span, row, kind) for (name, span, kind), row in zip([*wholes, *parts], rows, strict=True))


def _clip(started: float, finished: float, seconds: float) -> Span | None:
    """Cut off what lies outside the run. None if nothing is left."""
    span = max(started, 0.0), min(finished, seconds)
    return span if span[0] < span[1] else None


def _bins(bars: Iterable[Bar], seconds: float) -> tuple[Bin, ...]:
    width = next((each for each in _BIN_SECONDS if seconds <= each * _BINS_MAX), _BIN_SECONDS[-1])
    count = max(1, math.ceil(seconds / width))
    ended: list[list[Bar]] = [[] for _ in range(count)]
    for bar in bars:
        if bar.entry.request_class != UNSENT:
            # The last request may end exactly at the end of the last bin.
            ended[min(int(bar.finished / width), count - 1)].append(bar)
    return tuple(_bin(number * width, width, members) for number, members in enumerate(ended))


def _bin(started: float, width: float, bars: Sequence[Bar]) -> Bin:
    counts = Counter(bar.entry.request_class for bar in bars)
    answers = [bar.entry.record for bar in bars if bar.entry.request_class == ANSWERED]
    return Bin(
        started,
        width,
        {name: counts[name] / width for name in CLASSES if counts[name]},
        latency_percentile(answers, 50),
        latency_percentile(answers, 99),
    )
