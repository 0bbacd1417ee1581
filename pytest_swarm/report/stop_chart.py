"""Lays out the chart of one stop of a shutdown check, which `page/shutdown.html` draws. Pure.

An `x` is a percentage of the plot's width, so that the chart fits any window and its text keeps its size.
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.audits.shutdown import ShutdownAudit, StopRequest, TaskStop
from pytest_swarm.report.figure import COLOURS
from swarm_loadgen import record as classes

_MAX_TICK_INTERVALS = 4
"""More labels would overlap on a phone."""
_MIN_SECONDS = 0.001


@dataclasses.dataclass(frozen=True)
class OutcomeStyle:
    label: str
    symbol: str
    colour: str


_STYLES: Mapping[str, OutcomeStyle] = {
    "finished": OutcomeStyle("finished", "●", COLOURS[classes.ANSWERED]),
    "allowed": OutcomeStyle("cut, allowed", "○", COLOURS[classes.UNSENT]),
    "rejected": OutcomeStyle("5xx, allowed", "▲", COLOURS[classes.HTTP_ERROR]),
    "abandoned": OutcomeStyle("abandoned", "✖", COLOURS[classes.REFUSED]),
}
"""In the order of drawing: nothing covers an abandoned request."""


@dataclasses.dataclass(frozen=True)
class StopEvent:
    label: str
    seconds: float
    x: float


@dataclasses.dataclass(frozen=True)
class RequestBar:
    request: StopRequest
    style: OutcomeStyle
    row: int
    start_x: float
    end_x: float


@dataclasses.dataclass(frozen=True)
class StopChart:
    stop: TaskStop
    number: int
    """Which stop this is, counted from 1."""
    events: Sequence[StopEvent]
    """Each has one of the first rows, so that the labels of simultaneous events do not overlap."""
    rows: Sequence[str]
    bars: Sequence[RequestBar]
    ticks: Mapping[str, float]
    """The `x` of each label of the time axis."""
    legend: Sequence[OutcomeStyle]


def stop_chart(audit: ShutdownAudit) -> StopChart | None:
    """Lay out the first stop if there is a fault, else the last. Return None if it has no recorded requests."""
    if not audit.stops:
        return None
    number = 1 if audit.fault else len(audit.stops)
    stop = audit.stops[number - 1]
    if not stop.requests:
        return None
    start = min(0.0, *(request.sent for request in stop.requests))
    end = max(_MIN_SECONDS, stop.exit_seconds, *(request.ended for request in stop.requests))

    def x_of(seconds: float) -> float:
        return round(100 * (seconds - start) / (end - start), 2)

    events = [StopEvent(label, seconds, x_of(seconds)) for label, seconds in _events(stop)]
    clients = list(dict.fromkeys(request.client for request in stop.requests))
    bars = [
        RequestBar(request, style, len(events) + clients.index(request.client), x_of(request.sent), x_of(request.ended))
        for outcome, style in _STYLES.items()
        for request in stop.requests
        if request.outcome == outcome
    ]
    return StopChart(
        stop=stop,
        number=number,
        events=events,
        rows=[*(event.label for event in events), *clients],
        bars=bars,
        ticks={f"{seconds:g} s": x_of(seconds) for seconds in _ticks(start, end)},
        legend=list(dict.fromkeys(bar.style for bar in bars)),
    )


def _events(stop: TaskStop) -> list[tuple[str, float]]:
    ending = "SIGKILL" if stop.was_killed else "exit"
    code = "" if stop.exit_code is None else f", code {stop.exit_code}"
    return [
        (stop.signal, 0.0),
        ("listener closed", min(stop.listening_seconds, stop.exit_seconds)),
        (ending + code, stop.exit_seconds),
    ]


def _ticks(start: float, end: float) -> list[float]:
    """Return the multiples of a round step between two times."""
    min_step = (end - start) / _MAX_TICK_INTERVALS
    magnitude = 10.0 ** math.floor(math.log10(min_step))
    step = next(factor * magnitude for factor in (1, 2, 5, 10, 20) if factor * magnitude >= min_step)
    return [index * step for index in range(math.ceil(start / step), math.floor(end / step) + 1)]
