"""Decides the first line of `report.html` and of GitHub's step summary, and whether a run is marked as good."""

from __future__ import annotations

from typing import NamedTuple

from pytest_swarm.report.model import FailedTest, RunSummary, ShutdownSummary, Summary
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.model import Conclusion, Word

_NO_BUDGET = "no budget"
_FAILURES = (Word.FAILED, Word.INVALID, Word.INTERRUPTED)


class Headline(NamedTuple):
    word: str
    text: str
    is_good: bool
    only: Conclusion | None = None
    """The verdict that stands for the whole session, if there is one."""

    @property
    def is_failure(self) -> bool:
        return self.word in _FAILURES


def headline(summary: Summary) -> Headline:
    """Return the session's result. It is never good if a test or the session has failed."""
    runs = summary.runs
    checks = summary.shutdowns or []
    if summary.conclusion:
        return Headline(summary.conclusion.result, summary.conclusion.subject, True, summary.conclusion)
    bad = sum(not is_good(run) for run in runs) + sum(not has_passed(check) for check in checks)
    if len(runs) == 1 and not (checks or unexplained_failures(summary) or summary.session_failure):
        return Headline(result_word(runs[0]), runs[0].concluded.subject, not bad, runs[0].concluded)
    sentences = [f"{counted(len(summary.failed_tests), 'test')} failed"] if summary.failed_tests else []
    if summary.session_failure:
        sentences.append(summary.session_failure)
    if runs or checks:
        sentences.append(f"{_measured(summary)}: {f'{bad} with problems' if bad else 'all passed'}")
    else:
        sentences.append("No load completed")
    if summary.failed_tests or summary.session_failure or any(map(has_failed, runs)):
        return Headline(Word.FAILED, ". ".join(sentences), False)
    return Headline("" if bad else Word.PASSED, ". ".join(sentences), not bad)


def _measured(summary: Summary) -> str:
    counts = {"load": len(summary.runs), "shutdown check": len(summary.shutdowns or ())}
    return " and ".join(counted(count, noun) for noun, count in counts.items() if count)


def unexplained_failures(summary: Summary) -> list[FailedTest]:
    """Return the failed tests that have no failed run or shutdown check to show why."""
    explained = {run.test for run in summary.runs if has_failed(run)}
    explained |= {check.test for check in summary.shutdowns or () if check.result.fault}
    return [failure for failure in summary.failed_tests or () if failure.test not in explained]


def has_failed(run: RunSummary) -> bool:
    """Whether the run is invalid or over budget, or its change has failed, and its test did not expect that."""
    is_failure = run.has_change_failed or run.violations or run.broken or run.concluded.result in _FAILURES
    return bool(is_failure) and not run.expected


def is_good(run: RunSummary) -> bool:
    """Whether the run is conclusive and within its budget; without a budget, free of losses and duplicates."""
    has_unjudged_losses = not run.budget and bool(run.lost or run.classes.duplicate)
    return not (has_failed(run) or run.has_change_failed or run.is_unproven or has_unjudged_losses)


def result_word(run: RunSummary) -> str:
    """Return the run's result. A test without a budget passes whatever it loses, unless it asserts otherwise."""
    result = run.concluded.result
    return _NO_BUDGET if result is Word.PASSED and not is_good(run) else result


def has_passed(check: ShutdownSummary) -> bool:
    return not (check.result.fault or check.result.not_tested)
