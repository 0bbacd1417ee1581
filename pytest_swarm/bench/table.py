"""Condenses the runs of each scenario into one row, for the terminal, the page and `bench.json`. Pure."""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Sequence

from msgspec import Struct

from pytest_swarm.analysis.findings import Severity
from pytest_swarm.measure.result import Result
from pytest_swarm.runtime.messages import Dialect

NAMES = {"orchestrator": "swarmd", "docker": "Docker"}


class Figures(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The metrics of one run. Those of DNS and failover are None in a scenario that does not measure them."""

    sent: int
    lost: int
    p99_seconds: float | None
    duration_seconds: float
    dns_queries: int | None = None
    dns_wrong: int | None = None
    dns_stale: int | None = None
    failover_seconds: float | None = None


class Row(Struct, kw_only=True):
    """The runs of one scenario on one orchestrator."""

    scenario: str
    description: str
    engine: str
    runs: list[Figures] = []
    errors: list[str] = []
    """Why a run has no figures."""
    over_budget: list[str] = []

    @property
    def title(self) -> str:
        return f"{self.scenario} on {NAMES[self.engine]}"

    def add(self, result: Result, dialect: Dialect) -> None:
        """Add a run. The counts of an invalid or unproven run would mislead, so it is an error."""
        if result.messages(Severity.INVALID, Severity.UNPROVEN):
            self.errors.append(result.verdict(dialect))
            return
        self.runs.append(figures_of(result))
        self.over_budget += map(str, result.broken)


def figures_of(result: Result) -> Figures:
    ledger, metrics, orchestration = result.ledger, result.audits.metrics(), result.audits.orchestration
    watches = orchestration.dns if orchestration else ()
    return Figures(
        sent=ledger.sent,
        lost=ledger.lost,
        p99_seconds=ledger.percentile(99),
        duration_seconds=ledger.operations_seconds,
        dns_queries=_total(each.queries for each in watches),
        dns_wrong=_total(each.wrong for each in watches),
        dns_stale=_total(each.stale for each in watches),
        failover_seconds=metrics.get("failover"),
    )


def cells(row: Row) -> dict[str, str]:
    """Return the row's line of the table: counts are totals, and times are medians."""
    runs = row.runs
    lost = f"{sum(each.lost for each in runs)} of {sum(each.sent for each in runs)}"
    queries = _total(each.dns_queries for each in runs)
    return {
        "scenario": row.scenario,
        "orchestrator": NAMES[row.engine],
        "lost": "FAILED" if not runs else f"{lost}, {len(row.errors)} FAILED" if row.errors else lost,
        "p99": _median(each.p99_seconds for each in runs),
        "duration": _median(each.duration_seconds for each in runs),
        "wrong DNS": f"{_total(each.dns_wrong for each in runs)} of {queries}" if queries else "-",
        "stale DNS": str(_total(each.dns_stale for each in runs)) if queries else "-",
        "failover": _median(each.failover_seconds for each in runs),
    }


def failures(rows: Sequence[Row]) -> list[str]:
    """Return one line for each reason why the benchmark fails."""
    errors = [f"FAILED {row.title}: {error}" for row in rows for error in row.errors]
    errors += [f"OVER BUDGET {row.title}: {each}" for row in rows for each in row.over_budget]
    return list(dict.fromkeys(errors))


def _total(counts: Iterable[int | None]) -> int | None:
    known = [each for each in counts if each is not None]
    return sum(known) if known else None


def _median(seconds: Iterable[float | None]) -> str:
    known = [each for each in seconds if each is not None]
    return f"{statistics.median(known):.2f}s" if known else "-"
