"""Lays out the chart of a run: a bar for each request, a band for each operation, and rates over time. Pure.

All times are seconds since the run's `origin`, the time at which its first request was scheduled.
"""

from __future__ import annotations

import dataclasses
import heapq
import math
import operator
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger, nearest_rank
from pytest_swarm.analysis.phases import Operation, Replacement
from swarm_loadgen.record import ANSWERED, CLASSES, UNSENT

# Rates use the shortest of these bin widths that needs at most _BINS_MAX bins.
_BIN_SECONDS = (0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 600.0, 3600.0)
_BINS_MAX = 60
# Each lane needs room for its label: at least two rows, and at least 1/_LANES_READABLE of all rows.
_LANES_READABLE = 40

MOST_SUCCESS_BARS = 20_000
"""A run with more successful requests has bars for only a sample of them. All other requests have one."""

OPERATION = "operation"
FAULT = "fault"
PART = "part"

Span = tuple[float, float]


@dataclasses.dataclass(frozen=True, slots=True)
class Bar:
    """One request, from its start to its end on the client. Its row is in the lane of the task that received it."""

    entry: Entry
    started: float
    finished: float
    row: int

    @property
    def wait(self) -> Bar:
        """The part of the bar during which the ingress held the request. It begins when the client sends."""
        record = self.entry.record
        started = self.started + record.lateness
        finished = min(started + (record.held_seconds or 0.0), self.finished)
        return dataclasses.replace(self, started=started, finished=finished)


@dataclasses.dataclass(frozen=True)
class Lane:
    """The rows of one task, at least one per concurrent request. `node` is empty if unknown."""

    node: str
    task: str
    first_row: int
    rows: int


@dataclasses.dataclass(frozen=True)
class Band:
    """An OPERATION, a FAULT or a PART (the replacement of one slot) that took place during the run."""

    name: str
    started: float
    finished: float
    row: int
    kind: str


@dataclasses.dataclass(frozen=True)
class Bin:
    """The requests that ended in one interval: their rates by class, and the latency of the successful ones."""

    started: float
    seconds: float
    rates: Mapping[str, float]
    p50: float | None
    p99: float | None


@dataclasses.dataclass(frozen=True)
class Timeline:
    """Everything that the chart of a run shows. `origin` is in seconds since the epoch; row 0 is at the top."""

    origin: float
    seconds: float
    lanes: tuple[Lane, ...]
    bars: tuple[Bar, ...]
    bands: tuple[Band, ...]
    bins: tuple[Bin, ...]

    @property
    def rows(self) -> int:
        return max((lane.first_row + lane.rows for lane in self.lanes), default=0)


def build_timeline(ledger: Ledger, operations: Sequence[Operation]) -> Timeline:
    """Lay out the requests of a run, and its operations clipped to the run."""
    origin = ledger.began
    seconds = max((entry.record.finished for entry in ledger.entries), default=origin) - origin
    lanes, bars = _lay_out(_drawn(ledger), origin)
    bins = _bins(ledger.entries, origin, seconds)
    return Timeline(origin, seconds, lanes, bars, _bands(operations, origin, seconds), bins)


def pack(spans: Sequence[Span]) -> list[int]:
    """Return the lowest free row for each span, in the given order, so that no two spans overlap."""
    rows = [0] * len(spans)
    busy: list[tuple[float, int]] = []
    free: list[int] = []
    for index in sorted(range(len(spans)), key=lambda position: spans[position]):
        started, finished = spans[index]
        while busy and busy[0][0] <= started:
            heapq.heappush(free, heapq.heappop(busy)[1])
        rows[index] = heapq.heappop(free) if free else len(busy)
        heapq.heappush(busy, (finished, rows[index]))
    return rows


def _drawn(ledger: Ledger) -> Sequence[Entry]:
    """Return the requests that get a bar. In a long run, the slowest of a few consecutive successes stands for them."""
    if ledger.answered <= MOST_SUCCESS_BARS:
        return ledger.entries
    successes = [entry for entry in ledger.entries if entry.request_class == ANSWERED]
    step = math.ceil(len(successes) / MOST_SUCCESS_BARS)
    groups = (successes[start : start + step] for start in range(0, len(successes), step))
    slowest = [max(group, key=operator.attrgetter("record.seconds")) for group in groups]
    return [*slowest, *(entry for entry in ledger.entries if entry.request_class != ANSWERED)]


def _lay_out(entries: Sequence[Entry], origin: float) -> tuple[tuple[Lane, ...], tuple[Bar, ...]]:
    members: dict[tuple[str, str], list[tuple[Entry, Span]]] = defaultdict(list)
    for entry in entries:
        finished = entry.record.finished - origin
        members[_lane_of(entry)].append((entry, (finished - entry.record.seconds, finished)))
    # Sort by node, then by first request. Lanes with an unknown node come last.
    order = sorted(members, key=lambda lane: (not lane[0], lane[0], min(span for _, span in members[lane]), lane[1]))
    rows = {lane: pack([span for _, span in members[lane]]) for lane in order}
    min_rows = max(2, sum(max(of_lane) + 1 for of_lane in rows.values()) // _LANES_READABLE)
    lanes: list[Lane] = []
    bars: list[Bar] = []
    first_row = 0
    for key in order:
        lanes.append(Lane(*key, first_row, max(min_rows, max(rows[key]) + 1)))
        for (entry, span), row in zip(members[key], rows[key], strict=True):
            bars.append(Bar(entry, *span, first_row + row))
        first_row += lanes[-1].rows
    return tuple(lanes), tuple(bars)


def _lane_of(entry: Entry) -> tuple[str, str]:
    """Return the node and the task that first received a request, from the service's log or from the response."""
    if events := entry.received or entry.finished:
        return events[0].node, events[0].task
    if entry.request_class == UNSENT:
        return "", "never sent"
    if entry.led_to and not entry.is_logged:
        return entry.led_to.node, entry.led_to.task
    if entry.record.task:
        return "", entry.record.task
    host = entry.record.target.rpartition(":")[0] or entry.record.target
    return "", f"reached no task, {host}" if entry.is_logged else f"sent to {host}"


def _bands(operations: Sequence[Operation], origin: float, seconds: float) -> tuple[Band, ...]:
    def clip(interval: Operation | Replacement) -> Span | None:
        started = max(interval.started - origin, 0.0)
        finished = min(interval.finished - origin, seconds)
        return (started, finished) if started < finished else None

    within = [(operation, span) for operation in operations if (span := clip(operation))]
    wholes = [(operation.name, span, FAULT if operation.is_fault else OPERATION) for operation, span in within]
    rows = pack([span for _, span in within])
    parts = [
        (part.slot, span, PART) for operation, _ in within for part in operation.replacements if (span := clip(part))
    ]
    first_row = max(rows, default=-1) + 1
    rows += [first_row + row for row in pack([span for _, span, _ in parts])]
    return tuple(Band(name, *span, row, kind) for (name, span, kind), row in zip([*wholes, *parts], rows, strict=True))


def _bins(entries: Iterable[Entry], origin: float, seconds: float) -> tuple[Bin, ...]:
    width = next((candidate for candidate in _BIN_SECONDS if seconds <= candidate * _BINS_MAX), _BIN_SECONDS[-1])
    count = max(1, math.ceil(seconds / width))
    # The last request may end exactly at the end of the last bin.
    *ended, at_end = by_bin = [list[Entry]() for _ in range(count + 1)]
    for entry in entries:
        if entry.request_class != UNSENT:
            by_bin[int((entry.record.finished - origin) / width)].append(entry)
    ended[-1] += at_end
    return tuple(_bin(number * width, width, members) for number, members in enumerate(ended))


def _bin(started: float, width: float, entries: Sequence[Entry]) -> Bin:
    counts = Counter(entry.request_class for entry in entries)
    latencies = sorted(
        entry.record.seconds for entry in entries if entry.request_class == ANSWERED and entry.record.timed
    )
    rates = {name: counts[name] / width for name in CLASSES if counts[name]}
    return Bin(started, width, rates, nearest_rank(latencies, 50), nearest_rank(latencies, 99))
