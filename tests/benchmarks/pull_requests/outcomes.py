"""Reads a test's outcome from summary.json and pytest's exit status, and compares it with the case's truth."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any

from tests.benchmarks.pull_requests.cases import Case

FAILED, WARNED, PASSED, NO_VERDICT = "failed", "passed with a warning", "passed", "no verdict"


@dataclass(frozen=True)
class Outcome:
    result: str
    headline: str = ""
    findings: str = ""
    """The text that patterns search: the numbered problems of a failure, and the warnings. Notes do not count."""


def read_outcome(summary: dict[str, Any], status: int | None) -> Outcome:
    """`summary` is empty if none was written, and `status` is None if pytest timed out."""
    runs = summary.get("runs", [])
    if status not in (0, 1) or not runs:
        return Outcome(NO_VERDICT, "pytest timed out" if status is None else f"pytest exited with {status}")
    conclusions = [run["conclusion"] for run in runs]
    results = {conclusion["result"] for conclusion in conclusions}
    warnings = [warning for conclusion in conclusions for warning in conclusion.get("warnings", [])]
    if status == 0 and results <= {"passed", "unproven"}:
        # With version 0.1, or `swarm_fail_unproven = false`, an unproven run does not block the pull request.
        caveat = ["unproven"] if "unproven" in results else []
        return Outcome(WARNED if warnings else PASSED, "; ".join(caveat + warnings), "\n".join(warnings))
    if status == 1 and "failed" in results:
        problems = [problem for run in runs for problem in run.get("problems", []) if not problem.get("is_allowed")]
        texts = [_text(number, problem) for number, problem in enumerate(problems, 1)]
        return Outcome(FAILED, problems[0]["title"] if problems else "", "\n".join(texts + warnings))
    return Outcome(NO_VERDICT, f"{', '.join(sorted(results))}, and pytest exited with {status}")


def _text(number: int, problem: dict[str, Any]) -> str:
    evidence = [f"{each['label']} {each['text']}" for each in problem.get("evidence", [])]
    return "\n".join([f"{number}. {problem['title']}", *evidence, problem.get("fix", ""), problem.get("config", "")])


def mistake(case: Case, outcome: Outcome) -> str:
    """Return why the outcome is wrong, or nothing if it is right."""
    if outcome.result == NO_VERDICT:
        return NO_VERDICT
    if case.expect == "green":
        return "false alarm" if outcome.result == FAILED else ""
    if outcome.result == PASSED:
        return "missed"

    def occurs(pattern: str) -> bool:
        return re.search(pattern, outcome.findings, re.IGNORECASE | re.MULTILINE) is not None

    if absent := [pattern for pattern in case.header("Match") if not occurs(pattern)]:
        return f"{'not named' if outcome.result == FAILED else 'missed'}: {absent[0]}"
    if rejected := [pattern for pattern in case.header("Reject") if occurs(pattern)]:
        return f"wrong advice: {rejected[0]}"
    return "only a warning" if case.expect == "red" and outcome.result == WARNED else ""
