"""Converts the timeline of a run to the data that `page/figure.js` draws in the browser. Pure."""

from __future__ import annotations

import base64
import gzip
import io
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.report.timeline import Bar, Bin, Lane, NodeLane, Timeline
from swarm_loadgen import record as classes

HELD = "held"
"""The time during which a request waited for a task. This is not a request class."""

COLOURS: Mapping[str, str] = {
    classes.ANSWERED: "#5b8def",
    classes.HTTP_ERROR: "#e0a100",
    classes.REFUSED: "#e5383b",
    classes.RESET: "#e0529c",
    classes.CLOSED_EARLY: "#f3722c",
    classes.TRUNCATED: "#9b5de5",
    classes.TIMED_OUT: "#b5651d",
    classes.DUPLICATE: "#00a896",
    classes.UNSENT: "#8d99ae",
    HELD: "#9040a8",
}
"""Losses have warm colours and the rest cold ones. All are distinguishable on white and on black."""

SYMBOLS: Mapping[str, str] = {
    classes.HTTP_ERROR: "■",
    classes.REFUSED: "●",
    classes.RESET: "◆",
    classes.CLOSED_EARLY: "▲",
    classes.TRUNCATED: "▼",
    classes.TIMED_OUT: "►",
    classes.DUPLICATE: "◄",
    classes.UNSENT: "○",
}
"""The mark at the end of a request that did not succeed once, which needs no colour vision."""

_LATENCY_COLOURS: Mapping[str, str] = {"p50": "#8a8f98", "p99": COLOURS[classes.ANSWERED]}
_NAME_LENGTH = 80
"""More than the name of a service or a node can have. The page wraps a long label."""
_ID_LENGTH = 5
# Losses are stacked at the bottom, where they stay visible at any request rate.
_STACKED = (*classes.LOST_CLASSES, classes.DUPLICATE, classes.ANSWERED)


def figure_of(timeline: Timeline) -> dict[str, Any]:
    """Return everything that is drawn, as plain data. Times are seconds since the run's origin."""
    details = RequestDetails(timeline.origin)
    members: dict[str, list[Bar]] = {name: [] for name in classes.CLASSES}
    for bar in timeline.bars:
        members[bar.entry.request_class].append(bar)
    bars = {
        name: {**_positions(of_class), **details.columns(of_class)} for name, of_class in members.items() if of_class
    }
    if waits := [bar.wait for bar in timeline.bars if bar.entry.record.held_seconds]:
        bars[HELD] = _positions(waits)
    return {
        "started": timeline.started,
        "finished": timeline.finished,
        "rows": timeline.rows,
        "lanes": [
            {"label": lane_label(lane), "first_row": lane.first_row, "rows": lane.rows} for lane in timeline.lanes
        ],
        "bands": [vars(band) for band in timeline.bands],
        "nodes": [_node(lane) for lane in timeline.nodes],
        "bars": bars,
        "texts": list(details.texts),
        "bins": [_bin(interval, timeline.finished) for interval in timeline.bins],
        "colours": {**{name: COLOURS[name] for name in bars}, **_LATENCY_COLOURS},
        "symbols": {name: SYMBOLS[name] for name in bars if name in SYMBOLS},
    }


def packed(figure: Mapping[str, Any]) -> str:
    """Encode a figure for the page and for pytest-xdist: JSON, gzip, base64."""
    with gzip.GzipFile(fileobj=(compressed := io.BytesIO()), mode="wb", compresslevel=6, mtime=0) as file:
        file.writelines(_json_parts(figure))
    return base64.b64encode(compressed.getvalue()).decode()


def _json_parts(item: object) -> Iterator[bytes]:
    """Encode one column at a time, because all columns of a long run together take tens of megabytes."""
    if not (isinstance(item, Mapping) and item):
        yield msgspec.json.encode(item)
        return
    for index, (key, value) in enumerate(item.items()):
        yield (b"," if index else b"{") + msgspec.json.encode(key) + b":"
        yield from _json_parts(value)
    yield b"}"


def lane_label(lane: Lane) -> str:
    """Return a lane's label: `n1 web.1.k3id8` is slot 1 of service web on node n1."""
    return f"{lane.node} {_task_label(lane.task)}" if lane.node else _shortened(lane.task)


def _task_label(task: str) -> str:
    service, *ids = task.split(".")
    return ".".join([_shortened(service), *(identifier[:_ID_LENGTH] for identifier in ids)])


def _shortened(name: str) -> str:
    return name if len(name) <= _NAME_LENGTH else f"{name[: _NAME_LENGTH - 1]}…"


def _node(lane: NodeLane) -> dict[str, Any]:
    tasks = [{**vars(bar), "label": _task_label(bar.task)} for bar in lane.tasks]
    return {**vars(lane), "label": _shortened(lane.node), "tasks": tasks}


def _positions(bars: Sequence[Bar]) -> dict[str, Any]:
    return {
        "left": [rounded(bar.started) for bar in bars],
        "right": [rounded(bar.finished) for bar in bars],
        "row": [bar.row for bar in bars],
    }


def _bin(interval: Bin, end_of_run: float) -> dict[str, Any]:
    return {
        "started": interval.started,
        # The last bin may extend beyond the run.
        "finished": max(min(interval.started + interval.seconds, end_of_run), interval.started),
        "rates": {name: interval.rates[name] for name in _STACKED if name in interval.rates},
        "p50": interval.p50,
        "p99": interval.p99,
    }


class RequestDetails:
    """Stores request details in columns, and each distinct text once: 100,000 full texts would dominate the page."""

    def __init__(self, origin: float) -> None:
        self._origin = origin
        self.texts: dict[str, int] = {}
        """The index of each text that the columns use so far."""

    def columns(self, bars: Sequence[Bar]) -> dict[str, Any]:
        """Return columns of text indexes, durations in seconds, and times in seconds since the origin.

        None stands for an event that did not happen, and for the age of a new connection.
        """
        entries = [bar.entry for bar in bars]
        return {
            "id": [entry.record.request_id for entry in entries],
            "age": [rounded(entry.record.connection_age) if entry.record.reused else None for entry in entries],
            "received": [
                rounded(entry.received[0].time - self._origin) if entry.received else None for entry in entries
            ],
            "served": [
                rounded(entry.finished[-1].time - self._origin) if entry.finished else None for entry in entries
            ],
            "outcome": self._indexes(f"{entry.how} in {entry.place}" for entry in entries),
            "client": self._indexes(entry.route for entry in entries),
            "response": self._indexes(_response(entry) for entry in entries),
            "server": self._indexes(entry.service_side for entry in entries),
        }

    def _indexes(self, texts: Iterable[str]) -> list[int]:
        return [self.texts.setdefault(text, len(self.texts)) for text in texts]


def _response(entry: Entry) -> str:
    record = entry.record
    if entry.request_class == classes.UNSENT:
        return record.detail or "never sent"
    parts = [
        # Rounded so that many requests share the text.
        f"held {record.held_seconds:.1f} s" if record.held_seconds else "",
        f"status {record.status}" if record.status is not None else "",
        f"version {record.version}" if record.version is not None else "",
        record.detail or "",
    ]
    return ", ".join(part for part in parts if part) or f"ended in stage {record.stage}"


def rounded(seconds: float) -> float:
    """Round to 0.1 ms, which is finer than the page displays: further digits would only enlarge the report."""
    return round(seconds, 4)
