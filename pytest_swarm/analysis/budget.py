"""Reads how much a run may lose, and compares it with what the run did lose. Pure.

    lost=0,duplicates=0,p99=2s,longest_gap=500ms

A limit is the most that is allowed. Nothing is ever rounded in favour of a run.
"""

from __future__ import annotations

import dataclasses
import math
import re
from collections.abc import Callable, Iterable, Mapping
from decimal import ROUND_UP, Context
from typing import Any, Literal

import durationpy

from pytest_swarm.analysis.held_connections import WebSockets
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.runtime.errors import SwarmError
from swarm_loadgen.record import LOST_CLASSES

Unit = Literal["count", "ratio", "seconds"]

_EXAMPLES = {"count": "a whole number such as 0", "ratio": "a part of 1 such as 0.001", "seconds": '"500ms", "2s" or 2'}
_USUAL_PERCENTILES = ("p50", "p90", "p95", "p99")
_SHORT = Context(prec=3, rounding=ROUND_UP)
_PERCENTILE = re.compile(r"p([1-9][0-9]?)")


class BadBudget(SwarmError, ValueError):
    """A budget has an unknown key or a wrong value. The message says which, and what would be right."""


@dataclasses.dataclass(frozen=True)
class _Figure:
    """Something that a budget can limit. `read` returns None if the run cannot show it; `missing` says why."""

    unit: Unit
    read: Callable[[Ledger], float | None]
    missing: str = ""


def _class_count(name: str) -> _Figure:
    return _Figure("count", lambda ledger: ledger.counts[name])


def _percentile(percent: int) -> _Figure:
    return _Figure("seconds", lambda ledger: ledger.percentile(percent), "no request was answered")


def _of_websockets(unit: Unit, read: Callable[[WebSockets], float]) -> _Figure:
    def read_if_any(ledger: Ledger) -> float | None:
        return None if ledger.websockets is None else read(ledger.websockets)

    return _Figure(unit, read_if_any, "no WebSocket was held: add --websocket")


def _of_streams(unit: Unit, read: Callable[[WebSockets], float]) -> _Figure:
    def read_if_any(ledger: Ledger) -> float | None:
        return None if ledger.streams is None else read(ledger.streams)

    return _Figure(unit, read_if_any, "no stream was held: the answers have an end")


_FIGURES: Mapping[str, _Figure] = {
    "lost": _Figure("count", lambda ledger: ledger.lost),
    "duplicates": _Figure(
        "count",
        lambda ledger: ledger.duplicates if ledger.is_logged else None,
        "the service keeps no log of its requests that would show them",
    ),
    "ratio": _Figure("ratio", lambda ledger: ledger.lost / ledger.sent if ledger.sent else None, "nothing was sent"),
    "seconds_with_loss": _Figure("count", lambda ledger: ledger.seconds_with_loss),
    "longest_gap": _Figure("seconds", lambda ledger: ledger.longest_gap),
    "slowest": _percentile(100),
    "update": _Figure("seconds", lambda ledger: ledger.operations_seconds),
    **{name.replace("-", "_"): _class_count(name) for name in LOST_CLASSES},
    "changed": _Figure("count", lambda ledger: ledger.changed),
    "websockets_cut": _of_websockets("count", lambda websockets: len(websockets.cuts)),
    "websocket_gap": _of_websockets("seconds", lambda websockets: websockets.longest_gap),
    "streams_cut": _of_streams("count", lambda streams: len(streams.cuts)),
    "stream_gap": _of_streams("seconds", lambda streams: streams.longest_gap),
}


@dataclasses.dataclass(frozen=True)
class Verdict:
    """One limit of a budget, and what the run showed. `seen` is None if it showed nothing; `missing` says why."""

    key: str
    allowed: float
    seen: float | None
    missing: str = ""

    @property
    def is_kept(self) -> bool:
        return self.seen is not None and self.seen <= self.allowed

    def __str__(self) -> str:
        unit = _figure(self.key).unit
        if self.seen is None:
            seen = f"cannot be told: {self.missing}"
        else:
            seen = f"seen {format_figure(_few_digits(self.seen) if unit == 'ratio' else self.seen, unit)}"
        return f"{self.key}: allowed {format_figure(self.allowed, unit)}, {seen}"


@dataclasses.dataclass(frozen=True)
class Budget:
    """How much a run may lose. An empty budget allows everything."""

    limits: Mapping[str, float] = dataclasses.field(default_factory=dict)
    """The most that is allowed, by key: `lost`, `p99`, ..."""

    @classmethod
    def of(cls, words: Mapping[str, Any]) -> Budget:
        """Read the keywords of a marker. Raises BadBudget."""
        return cls({_key(name): read_limit(name, value) for name, value in words.items()})

    @classmethod
    def parse(cls, text: str) -> Budget:
        """Read the value of an option, such as `lost=0,p99=2s`. Raises BadBudget."""
        words: dict[str, str] = {}
        for part in text.split(","):
            name, equals, value = (each.strip() for each in part.partition("="))
            if not equals:
                raise BadBudget(f"expected KEY=LIMIT[,KEY=LIMIT...] such as lost=0,p99=2s, not {part.strip()!r}")
            if _key(name) in words:
                raise BadBudget(f"{name} is limited twice")
            words[_key(name)] = value
        return cls.of(words)

    def over(self, other: Budget) -> Budget:
        """Return the limits of both budgets. If both have a key, this budget's limit counts."""
        return Budget({**other.limits, **self.limits})

    def judge(self, ledger: Ledger) -> list[Verdict]:
        """Compare a run with each limit, in the order in which they were given."""
        return [_judge(key, allowed, ledger) for key, allowed in self.limits.items()]

    def __str__(self) -> str:
        return ", ".join(f"{key}={format_figure(limit, _figure(key).unit)}" for key, limit in self.limits.items())


def unit_of(name: str) -> Unit:
    """Return the unit of a figure. Raises BadBudget for an unknown one."""
    return _figure(_key(name)).unit


def require_kept(name: str) -> None:
    """Raise BadBudget for a figure that `figures_of` leaves out, and so every baseline."""
    if _PERCENTILE.fullmatch(name) and name not in _USUAL_PERCENTILES:
        raise BadBudget(f"{name} is in no baseline: of the percentiles it has {', '.join(_USUAL_PERCENTILES)}")


def is_figure(name: str) -> bool:
    """Whether a budget can have this key."""
    return name in _FIGURES or _PERCENTILE.fullmatch(name) is not None


def figures_of(ledger: Ledger) -> dict[str, float | None]:
    """Return the figures of a run, by the keys of a budget. Of the percentiles, only the usual ones."""
    return {key: _figure(key).read(ledger) for key in (*_FIGURES, *_USUAL_PERCENTILES)}


def breach_report(broken: Iterable[Verdict], explanation: str) -> str:
    """Say what was allowed and what was seen, then explain the run."""
    return f"the loss budget is broken: {'; '.join(map(str, broken))}\n{explanation}"


def parse_seconds(value: object) -> float:
    """Read a number of seconds, or a duration as Go and Docker write it, such as `1m30s`. Raises ValueError."""
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        raise ValueError("not a duration")
    try:
        seconds = float(value)
    except ValueError:
        try:
            seconds = durationpy.from_str(str(value)).total_seconds()
        except durationpy.DurationError:
            raise ValueError("not a duration") from None
    if not 0 <= seconds < math.inf:
        raise ValueError("not a duration")
    return seconds


def _judge(key: str, allowed: float, ledger: Ledger) -> Verdict:
    figure = _figure(key)
    return Verdict(key, allowed, figure.read(ledger), figure.missing)


def _key(name: str) -> str:
    """Return a key as it is stored: classes may also be written with a hyphen, as in `http-error`."""
    key = name.replace("-", "_")
    if not is_figure(key):
        raise BadBudget(f"unknown key {name!r}: expected one of {', '.join(_FIGURES)}, or p1 to p99")
    return key


def _figure(key: str) -> _Figure:
    match = _PERCENTILE.fullmatch(key)
    return _percentile(int(match[1])) if match else _FIGURES[key]


def read_limit(name: str, value: object) -> float:
    """Read one limit in the unit of its figure. Raises BadBudget."""
    unit = unit_of(name)
    try:
        return _READERS[unit](value)
    except ValueError:
        raise BadBudget(f"{name} is {value!r}: expected {_EXAMPLES[unit]}") from None


def _count_of(value: object) -> float:
    if isinstance(value, bool) or not re.fullmatch(r"[0-9]+", str(value)):
        raise ValueError("not a count")
    return int(str(value))


def _ratio_of(value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        raise ValueError("not a ratio")
    ratio = float(value)
    if not 0 <= ratio <= 1:
        raise ValueError("not a ratio")
    return ratio


_READERS: Mapping[Unit, Callable[[object], float]] = {"count": _count_of, "ratio": _ratio_of, "seconds": parse_seconds}


def _few_digits(ratio: float) -> float:
    return float(_SHORT.create_decimal(repr(ratio)))


def format_figure(value: float, unit: Unit) -> str:
    """Write a figure, and never make it look smaller than it is."""
    if unit == "seconds":
        return f"{round(value, 6):.12g} s"
    return f"{value:.12g}"
