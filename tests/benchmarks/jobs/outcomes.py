"""Compares the plugin's verdict with a case's fault, and with what its jobs wrote."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from tests.benchmarks.jobs.cases import Case
from tests.benchmarks.pull_requests.outcomes import FAILED, NO_VERDICT, read_outcome

RIGHT, UNKNOWN, WRONG = "right", "unknown", "wrong"
Truth = Mapping[str, Collection[str]]
"""The jobs that were `enqueued`, `started` and `ended`. Empty if the store was not read."""


def row_of(case: Case, summary: dict[str, Any], status: int | None, truth: Truth) -> dict[str, str]:
    runs = summary.get("runs", [])
    result = read_outcome(summary, status).result
    codes = [problem["code"] for run in runs for problem in run.get("problems", []) if not problem.get("is_allowed")]
    sweeps = [run.get("audits", {}).get("sweeps") or {} for run in runs]
    line = "; ".join(audit["jobs"]["summary"] for audit in sweeps if audit.get("jobs"))
    return {
        "library": case.library,
        "case": case.kind,
        "truth": _counts(truth),
        "result": result,
        "line on jobs": line,
        "first problem": codes[0] if codes else "",
        "judgment": _judgment(case, result, codes, line) + _caveat(case, truth),
    }


def _counts(truth: Truth) -> str:
    return ", ".join(f"{len(jobs)} {event}" for event, jobs in truth.items()) or "not read"


def _judgment(case: Case, result: str, codes: Collection[str], line: str) -> str:
    if result == NO_VERDICT:
        return WRONG
    if result == FAILED:
        return RIGHT if case.code in codes else WRONG
    if case.is_correct:
        return RIGHT
    return UNKNOWN if UNKNOWN in line else WRONG


def _caveat(case: Case, truth: Truth) -> str:
    """Say so if the store does not confirm the case in this run."""
    if not truth.get("enqueued"):
        return " (no job recorded)"
    have_all_ended = set(truth["enqueued"]) <= set(truth["ended"])
    if case.is_correct:
        return "" if have_all_ended else " (some jobs did not end)"
    return " (all jobs ended)" if have_all_ended else ""
