"""Turns the timeline of a run into the data of its figure, which `page/figure.js` draws in the reader's browser."""

from __future__ import annotations

import base64
import gzip
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from pytest_swarm.analysis.entry import Entry, ServerEvent
from pytest_swarm.report.timeline import FAULT, OPERATION, PART, Bar, Bin, Lane, Timeline
from swarm_loadgen.record import (
    ANSWERED,
    CLASSES,
    CLOSED_EARLY,
    DUPLICATE,
    HTTP_ERROR,
    LOST_CLASSES,
    REFUSED,
    RESET,
    TIMED_OUT,
    TRUNCATED,
    UNSENT,
)

HELD = "held"
"""Stands for the part of a request's time in which it waited for a task. The request itself is in a class."""

COLOURS: Mapping[str, str] = {
    ANSWERED: "#5b8def",
    HTTP_ERROR: "#e0a100",
    REFUSED: "#e5383b",
    RESET: "#e0529c",
    CLOSED_EARLY: "#f3722c",
    TRUNCATED: "#9b5de5",
    TIMED_OUT: "#b5651d",
    DUPLICATE: "#00a896",
    UNSENT: "#8d99ae",
    HELD: "#9040a8",
}
"""The colour of each class, and of HELD. Losses are warm, the others cold; all can be told apart on white and black."""

_BANDS: Mapping[str, str] = {OPERATION: "#8a8f98", PART: "#c08a2d", FAULT: "#e5383b"}
_TIMES: Mapping[str, str] = {"p50": "#8a8f98", "p99": COLOURS[ANSWERED]}
_NAME_LENGTH, _ID_LENGTH = 22, 5
# Losses are at the bottom, so that they are seen however much is answered.
_STACKED = (*LOST_CLASSES, DUPLICATE, ANSWERED)


def figure_of(timeline: Timeline) -> dict[str, Any]:
    """Return everything that is drawn, as plain data. Times are seconds since the run's origin."""
    stories = Stories(timeline.origin)
    members: dict[str, list[Bar]] = {name: [] for name in CLASSES}
    for bar in timeline.bars:
        members[bar.entry.request_class].append(bar)
    bars = {name: {**_places(each), **stories.columns(each)} for name, each in members.items() if each}
    if waits := [bar.wait for bar in timeline.bars if bar.entry.record.held_seconds]:
        bars[HELD] = _places(waits)
    return {
        "seconds": timeline.seconds,
        "rows": timeline.rows,
        "lanes": [
            {"label": lane_label(lane), "first_row": lane.first_row, "rows": lane.rows} for lane in timeline.lanes
        ],
        "bands": [{**vars(band), "is_part": band.kind == PART, "colour": _BANDS[band.kind]} for band in timeline.bands],
        "bars": bars,
        "texts": stories.texts,
        "bins": [_bin(each, timeline.seconds) for each in timeline.bins],
        "colours": {**{name: COLOURS[name] for name in bars}, **_TIMES},
    }


def packed(figure: Mapping[str, Any]) -> str:
    """Return a figure as the page and a worker's message carry it: JSON, compressed, in base64."""
    return base64.b64encode(gzip.compress(msgspec.json.encode(figure), mtime=0)).decode()


def lane_label(lane: Lane) -> str:
    """Return a name for a lane that fits into the margin: `n1 web.1.k3id8` is slot 1 of service web on node n1."""
    service, *ids = lane.task.split(".") if lane.node else [lane.task]
    name = service if len(service) <= _NAME_LENGTH else f"{service[: _NAME_LENGTH - 1]}…"
    return " ".join(filter(None, [lane.node, ".".join([name, *(each[:_ID_LENGTH] for each in ids)])]))


def _places(bars: Sequence[Bar]) -> dict[str, Any]:
    return {
        "left": [rounded(bar.started) for bar in bars],
        "right": [rounded(bar.finished) for bar in bars],
        "row": [bar.row for bar in bars],
    }


def _bin(one: Bin, seconds: float) -> dict[str, Any]:
    return {
        "started": one.started,
        # The last one may reach beyond the run.
        "finished": max(min(one.started + one.seconds, seconds), one.started),
        "rates": {name: one.rates[name] for name in _STACKED if name in one.rates},
        "p50": one.p50,
        "p99": one.p99,
    }


# A tenth of a millisecond: what is shown has no more digits, and each digit costs much in a large report.
_DIGITS = 4


class Stories:
    """Makes the columns, and collects their texts. 100,000 whole stories would be most of a page."""

    def __init__(self, origin: float) -> None:
        self._origin = origin
        self._numbers: dict[str, int] = {}

    @property
    def texts(self) -> list[str]:
        """The texts in the order of their numbers. Complete when all columns have been made."""
        return list(self._numbers)

    def columns(self, bars: Sequence[Bar]) -> dict[str, Any]:
        """Return the columns: numbers of texts, durations in seconds, and moments in seconds since the origin.

        None stands for a moment that never came, and for the age of a new connection.
        """
        entries = [bar.entry for bar in bars]
        return {
            "id": [entry.record.request_id for entry in entries],
            "age": [rounded(entry.record.connection_age) if entry.record.reused else None for entry in entries],
            "received": [self._moment(entry.received[:1]) for entry in entries],
            "served": [self._moment(entry.finished[-1:]) for entry in entries],
            "fate": self._coded(f"{entry.how} in {entry.place}" for entry in entries),
            "client": self._coded(entry.route for entry in entries),
            "answer": self._coded(_answer(entry) for entry in entries),
            "server": self._coded(entry.service_side for entry in entries),
        }

    def _coded(self, texts: Iterable[str]) -> list[int]:
        return [self._numbers.setdefault(text, len(self._numbers)) for text in texts]

    def _moment(self, events: Sequence[ServerEvent]) -> float | None:
        return rounded(events[0].time - self._origin) if events else None


def _answer(entry: Entry) -> str:
    record = entry.record
    if entry.request_class == UNSENT:
        return record.detail or "never sent"
    parts = [
        # Rounded, so that many requests share the text.
        f"held {record.held_seconds:.1f} s" if record.held_seconds else "",
        f"status {record.status}" if record.status is not None else "",
        f"version {record.version}" if record.version is not None else "",
        record.detail or "",
    ]
    return ", ".join(part for part in parts if part) or f"ended in stage {record.stage}"


def rounded(seconds: float) -> float:
    """As exact as the page tells it."""
    return round(seconds, _DIGITS)
