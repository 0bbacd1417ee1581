"""Joins a run's budget and its baseline by their keys, for the page's table and for the lines in its chart."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.baseline import Row
from pytest_swarm.analysis.budget import Verdict, format_figure, format_measured, unit_of
from pytest_swarm.analysis.metrics import MIN_REPLICAS_KEY
from pytest_swarm.report.model import LimitSummary


@dataclasses.dataclass(frozen=True)
class KeyRow:
    """One budget key of one run. It has a limit, a baseline, or both."""

    key: str
    limit: LimitSummary | None
    compared: Row | None

    @property
    def value(self) -> float | None:
        if self.limit is not None:
            return self.limit.seen
        return self.compared.now if self.compared else None

    @property
    def baseline(self) -> float | None:
        return self.compared.baseline if self.compared else None

    @property
    def failures(self) -> list[str]:
        found = ["over budget"] if self.limit and not self.limit.kept else []
        return [*found, "regression"] if self.compared and self.compared.is_regression else found

    @property
    def value_text(self) -> str:
        if self.value is None:
            return "not measured"
        if self.limit is None:
            return format_measured(self.value, unit_of(self.key))
        return Verdict(self.key, self.limit.allowed, self.value).seen_text

    @property
    def limit_text(self) -> str:
        if self.limit is None:
            return ""
        allowed = format_figure(self.limit.allowed, unit_of(self.key))
        return f"at least {allowed}" if self.key == MIN_REPLICAS_KEY else allowed

    @property
    def baseline_text(self) -> str:
        return "" if self.baseline is None else format_measured(self.baseline, unit_of(self.key))

    def percent(self, figure: float) -> float:
        """Return the position of a figure on the row's bar, whose end is the largest of the three."""
        largest = max(self.value or 0, self.baseline or 0, self.limit.allowed if self.limit else 0)
        return round(100 * figure / largest, 1) if largest else 0.0


def key_rows(budget: Sequence[LimitSummary], compared: Iterable[Row]) -> list[KeyRow]:
    """Return the budget's keys, followed by the other measured keys of the baseline. Failed ones come first."""
    limits = {limit.key: limit for limit in budget}
    baselines = {row.key: row for row in compared if row.now is not None or row.is_regression}
    rows = [KeyRow(key, limits.get(key), baselines.get(key)) for key in {**limits, **baselines}]
    return sorted(rows, key=lambda row: not row.failures)


def chart_lines(rows: Iterable[KeyRow]) -> list[dict[str, object]]:
    """Return each limit and baseline as data. The chart draws those whose metric it shows."""
    lines: list[dict[str, object]] = []
    for row in rows:
        if row.limit is not None:
            lines.append({"key": row.key, "kind": "limit", "value": row.limit.allowed, "text": row.limit_text})
        if row.baseline is not None:
            lines.append({"key": row.key, "kind": "baseline", "value": row.baseline, "text": row.baseline_text})
    return lines
