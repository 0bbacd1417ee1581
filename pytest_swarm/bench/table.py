"""Condenses the runs of each scenario into one row, for the terminal, the page and `bench.json`. Pure."""

from __future__ import annotations

import dataclasses
import statistics
from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec import Struct, structs

from pytest_swarm.analysis.audits.policy import PolicyAudit
from pytest_swarm.analysis.findings import Code, Severity
from pytest_swarm.analysis.metrics import MIN_REPLICAS_KEY
from pytest_swarm.measure.failure_causes import failure_causes
from pytest_swarm.measure.result import Result
from pytest_swarm.options import ENGINE_TITLES
from pytest_swarm.runtime.messages import Dialect

UNFINISHED = "unfinished"
RARE_COLUMNS = ("wrong DNS", "stale DNS", "failover", "stall")
"""The columns that few scenarios have."""


class RunFigures(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The metrics of one run. Those of DNS, failover and policy are None in a scenario that does not measure them."""

    sent: int
    lost: int
    p99_seconds: float | None
    duration_seconds: float
    dns_queries: int | None = None
    dns_wrong: int | None = None
    dns_stale: int | None = None
    failover_seconds: float | None = None
    stall_seconds: float | None = None
    policy: str | None = None
    """`kept`, `untested` or `broken`."""
    broken_rules: tuple[str, ...] = ()
    fewest_replicas: int | None = None
    is_unfinished: bool = False
    """Whether a disturbed update that should have ended has paused, or got stuck."""
    unexpected_losses: int | None = None
    findings: dict[str, str] = {}
    """Of a random scenario: the title of each finding by its label, the worst first."""


class ScenarioRow(Struct, kw_only=True):
    """The runs of one scenario on one orchestrator."""

    scenario: str
    description: str
    engine: str
    runs: list[RunFigures] = []
    errors: list[str] = []
    """Why a run has no figures."""
    over_budget: list[str] = []

    @property
    def title(self) -> str:
        return f"{self.scenario} on {ENGINE_TITLES[self.engine]}"

    def add_history(self, result: Result, dialect: Dialect) -> None:
        """Add the run of a random scenario, whose findings replace its broken limits."""
        if result.messages(Severity.INVALID, Severity.UNPROVEN) and not result.change.failure:
            self.errors.append(result.verdict(dialect))
            return
        findings = {cause.label: cause.title for cause in failure_causes(result)}
        self.runs.append(structs.replace(figures_of(result), findings=findings))

    def add(self, result: Result, dialect: Dialect, *, must_finish: bool = True) -> None:
        """Add a run. The counts of an invalid or unproven run would mislead, so it is an error."""
        if result.messages(Severity.INVALID, Severity.UNPROVEN):
            self.errors.append(result.verdict(dialect))
            return
        is_unfinished = must_finish and any(operation.has_failed for operation in result.operations)
        self.runs.append(structs.replace(figures_of(result), is_unfinished=is_unfinished))
        self.over_budget += map(str, result.broken)
        if is_unfinished and result.budget.limits:
            self.over_budget.append("the update did not finish")


def with_expected_failure(result: Result) -> Result:
    """A disturbed update may never end. That is its result, and does not make its run unproven."""
    findings = tuple(finding for finding in result.findings if finding.kind is not Code.STILL_UPDATING)
    return dataclasses.replace(result, findings=findings)


def figures_of(result: Result) -> RunFigures:
    ledger = result.ledger
    metrics = result.audits.metrics()
    orchestration = result.audits.orchestration
    watches = orchestration.dns if orchestration else ()
    policy = result.audits.policy
    return RunFigures(
        sent=ledger.sent,
        lost=ledger.lost,
        p99_seconds=ledger.percentile(99),
        duration_seconds=ledger.operations_seconds,
        dns_queries=_total(watch.queries for watch in watches),
        dns_wrong=_total(watch.wrong for watch in watches),
        dns_stale=_total(watch.stale for watch in watches),
        failover_seconds=metrics.get("failover"),
        stall_seconds=max(orchestration.stall_seconds, default=None) if orchestration else None,
        unexpected_losses=result.audits.expected_losses.unexpected if result.audits.expected_losses else None,
        policy=policy.result if policy and policy.result else None,
        broken_rules=_broken_rules(policy) if policy else (),
        fewest_replicas=int(metrics[MIN_REPLICAS_KEY]) if MIN_REPLICAS_KEY in metrics else None,
    )


def _broken_rules(policy: PolicyAudit) -> tuple[str, ...]:
    return tuple(dict.fromkeys(each.rule.value for service in policy.services for each in service.violations))


def cells(row: ScenarioRow) -> dict[str, str]:
    """Return the row's line of the table: counts are totals, times are medians, and replicas the minimum."""
    runs = row.runs
    queries = _total(run.dns_queries for run in runs)
    replicas = [run.fewest_replicas for run in runs if run.fewest_replicas is not None]
    return {
        "scenario": row.scenario,
        "orchestrator": ENGINE_TITLES[row.engine],
        "lost": _lost_cell(row),
        "p99": _median(run.p99_seconds for run in runs),
        "duration": _duration_cell(runs),
        "policy": _policy_cell(runs),
        "fewest replicas": str(min(replicas, default="-")),
        "wrong DNS": f"{_total(run.dns_wrong for run in runs)} of {queries}" if queries else "-",
        "stale DNS": str(_total(run.dns_stale for run in runs)) if queries else "-",
        "failover": _median(run.failover_seconds for run in runs),
        "stall": _median(run.stall_seconds for run in runs),
    }


def _lost_cell(row: ScenarioRow) -> str:
    if not row.runs:
        return "FAILED"
    lost = f"{sum(run.lost for run in row.runs)} of {sum(run.sent for run in row.runs)}"
    return f"{lost}, {len(row.errors)} FAILED" if row.errors else lost


def _duration_cell(runs: Sequence[RunFigures]) -> str:
    """The duration of an unfinished update would be only the benchmark's timeout."""
    unfinished = sum(run.is_unfinished for run in runs)
    median = _median(run.duration_seconds for run in runs if not run.is_unfinished)
    if not unfinished:
        return median
    return UNFINISHED if unfinished == len(runs) else f"{median}, {UNFINISHED} {unfinished}/{len(runs)}"


def _policy_cell(runs: Sequence[RunFigures]) -> str:
    """Return the broken rules, or else `untested` or `kept`. With repeats, a count says in how many runs."""
    counts = Counter(rule for run in runs for rule in run.broken_rules)
    counts = counts or Counter(run.policy for run in runs if run.policy == "untested")
    if not counts:
        return "kept" if any(run.policy for run in runs) else "-"
    return ", ".join(word if len(runs) == 1 else f"{word} {count}/{len(runs)}" for word, count in counts.items())


def failures(rows: Sequence[ScenarioRow]) -> list[str]:
    """Return one line for each reason why the benchmark fails."""
    errors = [f"FAILED {row.title}: {error}" for row in rows for error in row.errors]
    errors += [f"OVER BUDGET {row.title}: {breach}" for row in rows for breach in row.over_budget]
    return list(dict.fromkeys(errors))


def _total(counts: Iterable[int | None]) -> int | None:
    known = [count for count in counts if count is not None]
    return sum(known) if known else None


def _median(seconds: Iterable[float | None]) -> str:
    known = [value for value in seconds if value is not None]
    return f"{statistics.median(known):.2f}s" if known else "-"
