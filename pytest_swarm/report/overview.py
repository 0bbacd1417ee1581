"""The comparison that precedes the runs of a benchmark, in the terminal and on the page. Pure."""

from __future__ import annotations

import statistics
from collections.abc import Callable, Sequence
from typing import NamedTuple

from msgspec import Struct


class EngineResults(Struct, kw_only=True):
    """The runs of one scenario on one orchestrator. Each list of figures has one for each run that measured it."""

    title: str
    cells: dict[str, str]
    """Its row of the table."""
    is_good: bool
    """Whether every run ended, lost nothing, kept the policy and got no wrong DNS response."""
    has_broken_policy: bool
    tests: list[str]
    """The names of its runs in `summary.json`."""
    lost_percent: list[float]
    duration_seconds: list[float]
    failover_seconds: list[float]
    findings: dict[str, str] = {}
    """The title of each finding by its label."""


class ScenarioResults(Struct, kw_only=True):
    name: str
    description: str
    engines: list[EngineResults]


class FindingGroup(NamedTuple):
    """The histories of one orchestrator that have the same finding."""

    engine: str
    label: str
    title: str
    scenarios: dict[int, str]
    """Their names, by their positions in the overview."""


class ChartBar(NamedTuple):
    """The figures of one orchestrator in one scenario. Positions are percentages of the chart's largest figure."""

    engine: str
    text: str
    low: float
    median: float
    high: float


class BarChart(NamedTuple):
    title: str
    groups: dict[str, list[ChartBar]]
    """By scenario."""


class Overview(Struct):
    title: str
    scenarios: list[ScenarioResults]
    notes: list[str]
    rare_columns: tuple[str, ...] = ()
    """The terminal shows these in a second table, with the first two columns of the rows that have such a value."""

    @property
    def rows(self) -> list[dict[str, str]]:
        return [results.cells for scenario in self.scenarios for results in scenario.engines]

    @property
    def engines(self) -> list[str]:
        return list(dict.fromkeys(results.title for scenario in self.scenarios for results in scenario.engines))

    def findings(self) -> list[FindingGroup]:
        """Return the findings of the random scenarios, by orchestrator, and the most frequent first."""
        groups: dict[tuple[str, str], FindingGroup] = {}
        for position, scenario in enumerate(self.scenarios):
            for results in scenario.engines:
                for label, title in results.findings.items():
                    group = groups.setdefault((results.title, label), FindingGroup(results.title, label, title, {}))
                    group.scenarios[position] = scenario.name
        return sorted(groups.values(), key=lambda group: (self.engines.index(group.engine), -len(group.scenarios)))

    def charts(self) -> list[BarChart]:
        """Return a chart for each kind of figure that any run has."""
        charts = [
            self._chart("Lost requests", "%", lambda results: results.lost_percent),
            self._chart("Duration of the change", "s", lambda results: results.duration_seconds),
            self._chart("Leader failover", "s", lambda results: results.failover_seconds),
        ]
        return [chart for chart in charts if chart.groups]

    def _chart(self, title: str, unit: str, read: Callable[[EngineResults], Sequence[float]]) -> BarChart:
        figures = [figure for scenario in self.scenarios for results in scenario.engines for figure in read(results)]
        largest = max(figures, default=0.0) or 1.0
        groups = {
            scenario.name: [_bar(each.title, read(each), largest, unit) for each in scenario.engines if read(each)]
            for scenario in self.scenarios
        }
        return BarChart(title, {name: bars for name, bars in groups.items() if bars})


def _bar(engine: str, figures: Sequence[float], largest: float, unit: str) -> ChartBar:
    low = min(figures)
    median = statistics.median(figures)
    high = max(figures)
    spread = f" ({_number(low)} to {_number(high)})" if _number(low) != _number(high) else ""
    positions = (round(100 * figure / largest, 1) for figure in (low, median, high))
    return ChartBar(engine, f"{_number(median)} {unit}{spread}", *positions)


def _number(figure: float) -> str:
    """One lost request in a thousand must not look like none."""
    return f"{figure:.0f}" if figure >= 10 else f"{figure:.2g}"
