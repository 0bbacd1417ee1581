"""Compares the metrics of a session with a saved baseline, and finds regressions. Pure.

A tolerance, as in `--swarm-compare-fail=lost:0,p99:10%`, is an allowed increase: absolute, or relative to the baseline.
"""

from __future__ import annotations

import dataclasses
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping

from pytest_swarm.analysis.budget import (
    BadBudget,
    format_figure,
    format_measured,
    normalized_key,
    read_limit,
    require_in_baselines,
    unit_of,
)
from pytest_swarm.analysis.metrics import is_figure
from pytest_swarm.analysis.scenario_names import name_of_format_1, run_title

Figures = Mapping[str, float | None]
"""The metrics of one run by budget key; None if the run did not measure one."""

# Other counts are listed only if they changed.
_ALWAYS_LISTED = ("lost", "duplicates", "longest_gap", "p50", "p99", "update")
_PERCENT = re.compile(r"([0-9]+(?:\.[0-9]+)?)%")


@dataclasses.dataclass(frozen=True)
class Tolerance:
    amount: float
    is_percent: bool = False

    def ceiling(self, baseline: float) -> float:
        return baseline * (1 + self.amount / 100) if self.is_percent else baseline + self.amount


@dataclasses.dataclass(frozen=True)
class Row:
    """One metric of one run, in the baseline and now."""

    run: str
    key: str
    baseline: float | None
    now: float | None
    tolerance: Tolerance | None = None

    @property
    def is_regression(self) -> bool:
        """Whether the metric exceeds its tolerance, or has one and cannot be compared."""
        if self.tolerance is None:
            return False
        if self.baseline is None or self.now is None:
            return True
        return self.now > self.tolerance.ceiling(self.baseline)

    def cells(self) -> dict[str, str]:
        return {
            "scenario": run_title(self.run),
            "figure": self.key,
            "baseline": self._format(self.baseline),
            "now": self._format(self.now),
            "change": self._change(),
            "may rise by": self._allowed(),
            "": "REGRESSION" if self.is_regression else "",
        }

    def describe(self, baseline: str) -> str:
        """Return the metric and its two values in words. `baseline` is the baseline's name."""
        then = "not measured" if self.baseline is None else self._format(self.baseline)
        now = "not measured" if self.now is None else self._format(self.now)
        return f"{self.key} was {then} in baseline {baseline}, and is {now} now (it may rise by {self._allowed()})"

    def _change(self) -> str:
        if self.baseline is None or self.now is None:
            return "-"
        difference = self.now - self.baseline
        if not difference:
            return format_figure(0, unit_of(self.key))
        sign = "+" if difference > 0 else "-"
        percent = f" ({difference / self.baseline:+.1%})" if self.baseline else ""
        return f"{sign}{format_measured(abs(difference), unit_of(self.key))}{percent}"

    def _allowed(self) -> str:
        if self.tolerance is None:
            return ""
        if self.tolerance.is_percent:
            return f"{self.tolerance.amount:g} %"
        return format_figure(self.tolerance.amount, unit_of(self.key))

    def _format(self, value: float | None) -> str:
        return "-" if value is None else format_measured(value, unit_of(self.key))


@dataclasses.dataclass(frozen=True)
class Comparison:
    """`only_now` and `only_then` are the runs that only this session, or only the baseline, contains."""

    rows: tuple[Row, ...]
    only_now: tuple[str, ...]
    only_then: tuple[str, ...]
    is_gate: bool
    """Whether a regression fails the session."""
    ambiguous: tuple[str, ...] = ()
    """Baseline runs whose short name matches several tests of this session."""
    baseline: str = ""
    """The baseline's name."""

    @property
    def regressions(self) -> list[str]:
        """One message for each regression, and for each run that a gate could not compare."""
        worse = [f"{run_title(row.run)}: {row.describe(self.baseline)}" for row in self.rows if row.is_regression]
        return [*worse, *self.obstacles]

    def regressions_of(self, run: str) -> list[str]:
        """Return a message for each metric of this run that has regressed."""
        return [row.describe(self.baseline) for row in self.rows if row.run == run and row.is_regression]

    @property
    def obstacles(self) -> list[str]:
        """Why a gate could not compare some runs, or any."""
        if not self.is_gate:
            return []
        if not self.rows and not self.ambiguous:
            return [f"no run of this session has a counterpart in baseline {self.baseline}: nothing was compared"]
        return [
            f"{run}: several tests of this session have this name in the baseline: save it again with --swarm-save"
            for run in self.ambiguous
        ]


def parse_tolerances(text: str) -> Mapping[str, Tolerance]:
    """Parse `lost:0,p99:10%`. Raises BadBudget for an unknown metric or an invalid tolerance."""
    tolerances: dict[str, Tolerance] = {}
    for part in text.split(","):
        key, colon, amount = (piece.strip() for piece in part.partition(":"))
        if not colon:
            raise BadBudget(f"expected FIGURE:RISE[,FIGURE:RISE...] such as lost:0,p99:10%, not {part.strip()!r}")
        unit_of(key)
        require_in_baselines(key)
        percent = _PERCENT.fullmatch(amount)
        tolerance = Tolerance(float(percent[1]), is_percent=True) if percent else Tolerance(read_limit(key, amount))
        tolerances[normalized_key(key)] = tolerance
    return tolerances


def compare(
    then: Mapping[str, Figures],
    now: Mapping[str, Figures],
    tolerances: Mapping[str, Tolerance],
    measures: Callable[[str, str], bool] | None = None,
) -> Comparison:
    """Compare the runs that both have. If `measures(run, key)` is false, that metric does not apply to that run."""
    rows = [row for run in now if run in then for row in _rows(run, then[run], now[run], tolerances)]
    if measures is not None:
        rows = [row for row in rows if measures(row.run, row.key)]
    return Comparison(
        rows=tuple(rows),
        only_now=tuple(run for run in now if run not in then),
        only_then=tuple(run for run in then if run not in now),
        is_gate=bool(tolerances),
    )


def with_full_names(then: Mapping[str, Figures], tests: Iterable[str]) -> tuple[Mapping[str, Figures], tuple[str, ...]]:
    """Rename the runs of a format 1 baseline to the full ids of these tests. Also return the ambiguous runs."""
    by_short_name = defaultdict(list)
    for test in sorted(set(tests)):
        by_short_name[name_of_format_1(test)].append(test)
    named = {}
    ambiguous = []
    for run, figures in then.items():
        short, _, load = run.rpartition(" ")
        candidates = by_short_name.get(short, [short])
        if len(candidates) == 1:
            named[f"{candidates[0]} {load}"] = figures
        else:
            ambiguous.append(run)
    return named, tuple(ambiguous)


def _rows(run: str, then: Figures, now: Figures, tolerances: Mapping[str, Tolerance]) -> Iterable[Row]:
    keys = dict.fromkeys([*_ALWAYS_LISTED, *tolerances, *(key for key in now if _count_changed(key, then, now))])
    return [Row(run, key, then.get(key), now.get(key), tolerances.get(key)) for key in keys]


def _count_changed(key: str, then: Figures, now: Figures) -> bool:
    return is_figure(key) and unit_of(key) == "count" and then.get(key) != now.get(key)
