"""The terminal's table of a session: one line for each load, and for each test that observed the cluster without."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from pytest_swarm.analysis.audits.orchestration import OrchestrationAudit
from pytest_swarm.analysis.scenario_names import short_names
from pytest_swarm.options import ENGINE_NAMES
from pytest_swarm.report.headline import EXPECTED, is_failure, result_word
from pytest_swarm.report.model import OrchestrationSummary, RunSummary, Summary
from pytest_swarm.report.tables import one_line_table, table
from pytest_swarm.verdict.model import Safety, Step, Word
from swarm_loadgen.record import DUPLICATE, LOST_CLASSES

_NONE = "-"
_CLASSES = (*LOST_CLASSES, DUPLICATE)
_OF_REQUESTS = ("lost", *_CLASSES, "downtime", "p50", "p99")
_COLUMNS = ("engine", "test", "result", *_OF_REQUESTS, "update", "DNS", "failover", "stall", "policy")
_OPTIONAL = ("downtime", *_CLASSES, "p50")
"""The columns that give way to the names, the least important last."""


def names_of_tests(summary: Summary) -> Mapping[str, str]:
    """Return the short name of each test with a row, by its node id."""
    return short_names([*(run.test for run in summary.runs), *(each.test for each in summary.without_load or ())])


def names_of_runs(summary: Summary) -> list[str]:
    """Return the name of each run. That of its load is added only if its test has several."""
    names = names_of_tests(summary)
    loads = Counter(run.test for run in summary.runs)
    return [names[run.test] + (f" {run.load}" if loads[run.test] > 1 else "") for run in summary.runs]


def run_table(summary: Summary, *, is_verbose: bool = False) -> str:
    """Return the table, with only the columns in which a test has something. `is_verbose` keeps the names whole."""
    tests = names_of_tests(summary)
    rows = [{"test": name, **_of_run(run)} for name, run in zip(names_of_runs(summary), summary.runs, strict=True)]
    rows += [{"test": tests[each.test], **_without_load(each)} for each in summary.without_load or ()]
    columns = [column for column in _COLUMNS if any(column in row for row in rows)]
    if len({row["engine"] for row in rows}) == 1:
        columns.remove("engine")
    filled = [{column: row.get(column, _NONE) for column in columns} for row in rows]
    return table(filled, "test", _CLASSES) if is_verbose else one_line_table(filled, "test", _OPTIONAL)


def duration(seconds: float | None) -> str:
    if seconds is None:
        return _NONE
    if seconds < 0.9995:
        return f"{seconds * 1000:.0f}ms"
    return f"{seconds:.2f}s" if seconds < 10 else f"{seconds:.1f}s"


def _of_run(run: RunSummary) -> dict[str, str]:
    policy = run.audits.policy if run.audits else None
    return {
        "engine": ENGINE_NAMES.get(run.engine or "", _NONE),
        "result": _result(run),
        "lost": f"{run.lost} of {run.sent}",
        **{name: str(run.classes[name]) for name in _CLASSES if run.classes[name]},
        "downtime": duration(run.longest_gap_seconds),
        "p50": duration(run.p50_seconds),
        "p99": duration(run.p99_seconds),
        "update": duration(run.operations_seconds or None),
        **_of_orchestration(run.audits.orchestration if run.audits else None),
        **({"policy": policy.result} if policy and policy.result else {}),
    }


def _result(run: RunSummary) -> str:
    """A release that has passed may still be, for example, only partly tested."""
    word = result_word(run)
    if word == EXPECTED:
        return "expected"
    if is_failure(run):
        return word.upper()
    safety = run.concluded.safety.get(Step.ROLLOUT, Safety.SAFE)
    return safety if word == Word.PASSED and safety is not Safety.SAFE else word


def _without_load(observed: OrchestrationSummary) -> dict[str, str]:
    result = Word.FAILED.upper() if observed.test_failed else Word.PASSED
    return {"engine": ENGINE_NAMES[observed.engine], "result": result, **_of_orchestration(observed.result)}


def _of_orchestration(audit: OrchestrationAudit | None) -> dict[str, str]:
    cells = {}
    if audit is not None and audit.dns:
        has_evidence = all(watch.changes for watch in audit.dns)
        cells["DNS"] = ", ".join(audit.dns_faults()) or ("correct" if has_evidence else "no change")
    if audit is not None and audit.failover_seconds:
        cells["failover"] = duration(max(audit.failover_seconds))
    if audit is not None and audit.stall_seconds:
        cells["stall"] = duration(max(audit.stall_seconds))
    return cells
