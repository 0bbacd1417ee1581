"""Lays out the chart of a run: a bar for each request and task, a band for each operation, and rates. Pure.

All times are seconds since the run's `origin`, from which the verdict counts too. The warm-up is negative.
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
from pytest_swarm.analysis.moments import time_origin
from pytest_swarm.analysis.phases import Operation, Replacement
from pytest_swarm.analysis.task_spans import TaskSpan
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
class TaskBar:
    """One task, clipped to the run. `ending` is empty if it outlasted the run."""

    task: str
    started: float
    finished: float
    row: int
    is_new: bool
    """Whether it started after the change began."""
    ending: str


@dataclasses.dataclass(frozen=True)
class NodeLane:
    """The tasks of one node, and the spans in which it was dead."""

    node: str
    first_row: int
    rows: int
    tasks: tuple[TaskBar, ...]
    dead: tuple[Span, ...]


@dataclasses.dataclass(frozen=True)
class Band:
    """An OPERATION, a FAULT or a PART (the replacement of one slot) that took place during the run."""

    name: str
    started: float
    finished: float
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
    started: float
    finished: float
    lanes: tuple[Lane, ...]
    bars: tuple[Bar, ...]
    bands: tuple[Band, ...]
    bins: tuple[Bin, ...]
    nodes: tuple[NodeLane, ...]

    @property
    def rows(self) -> int:
        return max((lane.first_row + lane.rows for lane in self.lanes), default=0)


@dataclasses.dataclass(frozen=True)
class _Window:
    """A run's origin, first request and last response, in seconds since the epoch."""

    origin: float
    began: float
    ended: float

    def clip(self, interval: Operation | Replacement | TaskSpan) -> Span | None:
        """Return the part of the interval that is within the run, in seconds since the origin."""
        started = max(interval.started, self.began)
        finished = min(interval.finished, self.ended)
        return (started - self.origin, finished - self.origin) if started < finished else None

    def place(self, operation: Operation) -> Span | None:
        """As `clip`, but keep an operation that lasts no time, such as one with `wait=False`."""
        if not operation.seconds and self.began <= operation.started <= self.ended:
            return operation.started - self.origin, operation.started - self.origin
        return self.clip(operation)


def build_timeline(ledger: Ledger, operations: Sequence[Operation], tasks: Sequence[TaskSpan] = ()) -> Timeline:
    """Lay out the requests of a run, and its operations and tasks clipped to the run."""
    began = ledger.began
    ended = max((entry.record.finished for entry in ledger.entries), default=began)
    run = _Window(time_origin(operations, began), began, ended)
    lanes, bars = _lay_out(_drawn(ledger), run.origin)
    return Timeline(
        origin=run.origin,
        started=began - run.origin,
        finished=ended - run.origin,
        lanes=lanes,
        bars=bars,
        bands=_bands(operations, run),
        bins=_bins(ledger.entries, run),
        nodes=_node_lanes(tasks, operations, run),
    )


def timeline_without_load(began: float, ended: float, operations: Sequence[Operation]) -> Timeline:
    """Lay out only the operations between these times."""
    run = _Window(time_origin(operations, began), began, ended)
    return Timeline(run.origin, began - run.origin, ended - run.origin, (), (), _bands(operations, run), (), ())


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
    address = entry.record.target.rpartition("://")[2]
    host = address.rpartition(":")[0] or address
    return "", f"no task, via {host}" if entry.is_logged else f"sent to {host}"


def _node_lanes(tasks: Sequence[TaskSpan], operations: Sequence[Operation], run: _Window) -> tuple[NodeLane, ...]:
    shown = [(task, span) for task in tasks if (span := run.clip(task))]
    killed = {node for fault in operations if run.clip(fault) for node in fault.killed}
    lanes: list[NodeLane] = []
    first_row = 0
    for node in sorted({task.node for task, _ in shown} | killed):
        own = [(task, span) for task, span in shown if task.node == node]
        rows = pack([span for _, span in own])
        bars = tuple(_task_bar(task, span, first_row + row, run) for (task, span), row in zip(own, rows, strict=True))
        dead = tuple(span for fault in operations if node in fault.killed and (span := run.clip(fault)))
        lanes.append(NodeLane(node, first_row, max(rows, default=0) + 1, bars, dead))
        first_row += lanes[-1].rows
    return tuple(lanes)


def _task_bar(task: TaskSpan, span: Span, row: int, run: _Window) -> TaskBar:
    ending = task.ending if task.finished <= run.ended else ""
    # The tasks of a service that was looked up just before the load are first seen during its warm-up.
    return TaskBar(task.task, *span, row, is_new=task.started > max(run.began, run.origin), ending=ending)


def _bands(operations: Sequence[Operation], run: _Window) -> tuple[Band, ...]:
    within = [(operation, span) for operation in operations if (span := run.place(operation))]
    wholes = [(operation.name, span, FAULT if operation.is_fault else OPERATION) for operation, span in within]
    replacements = _merged(part for operation, _ in within for part in operation.replacements)
    parts = [(part.slot, span, PART) for part in replacements if (span := run.clip(part))]
    return tuple(Band(name, *span, kind) for name, span, kind in (*wholes, *parts))


def _merged(replacements: Iterable[Replacement]) -> list[Replacement]:
    """Join the overlapping replacements of a slot, which concurrent operations have each recorded."""
    merged: list[Replacement] = []
    latest: dict[str, int] = {}
    for part in sorted(replacements, key=lambda part: part.started):
        index = latest.get(part.slot)
        if index is not None and part.started < merged[index].finished:
            merged[index] = Replacement(part.slot, merged[index].started, max(merged[index].finished, part.finished))
        else:
            latest[part.slot] = len(merged)
            merged.append(part)
    return merged


def _bins(entries: Iterable[Entry], run: _Window) -> tuple[Bin, ...]:
    seconds = run.ended - run.began
    width = next((candidate for candidate in _BIN_SECONDS if seconds <= candidate * _BINS_MAX), _BIN_SECONDS[-1])
    count = max(1, math.ceil(seconds / width))
    # The last request may end exactly at the end of the last bin.
    *ended, at_end = by_bin = [list[Entry]() for _ in range(count + 1)]
    for entry in entries:
        if entry.request_class != UNSENT:
            by_bin[int((entry.record.finished - run.began) / width)].append(entry)
    ended[-1] += at_end
    first = run.began - run.origin
    return tuple(_bin(first + number * width, width, members) for number, members in enumerate(ended))


def _bin(started: float, width: float, entries: Sequence[Entry]) -> Bin:
    counts = Counter(entry.request_class for entry in entries)
    latencies = sorted(
        entry.record.seconds for entry in entries if entry.request_class == ANSWERED and entry.record.timed
    )
    rates = {name: counts[name] / width for name in CLASSES if counts[name]}
    return Bin(started, width, rates, nearest_rank(latencies, 50), nearest_rank(latencies, 99))
