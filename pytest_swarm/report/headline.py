"""Decides the result that the terminal, `report.html` and GitHub's step summary show for a session and for each run.

A run's own verdict knows nothing of its test or of a baseline. This module adds both, so that no report contradicts the
exit status.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from msgspec import structs

from pytest_swarm.analysis.metrics import OF_LOSSES
from pytest_swarm.report.model import FailedTest, RunSummary, ShutdownSummary, Summary
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.model import Conclusion, Word

_MEASURED = "measured"
EXPECTED = "expected failure"
_FAILURES = (Word.FAILED, Word.INVALID, Word.INTERRUPTED)
_ERRORS_OF_A_RUN = ("BudgetBroken: ", "InvalidRun: ")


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
    """Return the session's result. It is a failure if and only if a test, a run or the session has failed."""
    runs = summary.runs
    if summary.conclusion and not summary.session_failure:
        return Headline(summary.conclusion.result, summary.conclusion.subject, True, summary.conclusion)
    if _has_one_verdict(summary):
        conclusion = shown_conclusion(runs[0], runs[0].concluded)
        return Headline(result_word(runs[0]), conclusion.subject, is_good(runs[0]), conclusion)
    checks = summary.shutdowns or []
    bad = sum(not is_good(run) for run in runs) + sum(not has_passed(check) for check in checks)
    bad += sum(observed.test_failed for observed in summary.without_load or ())
    sentences = [_failed_tests(summary)] if summary.failed_tests else []
    if summary.session_failure:
        sentences.append(summary.session_failure)
    if runs or checks or summary.without_load:
        sentences.append(f"{_measured(summary)}: {f'{bad} with problems' if bad else 'all passed'}")
    else:
        sentences.append("No load completed")
    if summary.failed_tests or summary.session_failure or any(map(is_failure, runs)):
        return Headline(Word.FAILED, ". ".join(sentences), False)
    return Headline("" if bad else Word.PASSED, ". ".join(sentences), not bad)


def _failed_tests(summary: Summary) -> str:
    """A test may fail before it has measured anything, so the count of the problems may be lower."""
    failed = {failure.test for failure in summary.failed_tests or ()}
    measured = {each.test for each in (*summary.runs, *(summary.shutdowns or ()), *(summary.without_load or ()))}
    text = f"{counted(len(failed), 'test')} failed"
    unmeasured = len(failed - measured)
    return f"{text}, {unmeasured} of them without a measurement" if 0 < unmeasured < len(failed) else text


def _has_one_verdict(summary: Summary) -> bool:
    """Whether the session's only run says all that there is to say about its result."""
    has_others = summary.shutdowns or summary.without_load
    if len(summary.runs) != 1 or has_others or summary.session_failure or unexplained_failures(summary):
        return False
    word = result_word(summary.runs[0])
    return word in _FAILURES if summary.failed_tests else word != EXPECTED


def _measured(summary: Summary) -> str:
    counts = {
        "load": len(summary.runs),
        "shutdown check": len(summary.shutdowns or ()),
        "DNS or failover test": len(summary.without_load or ()),
    }
    return " and ".join(counted(count, noun) for noun, count in counts.items() if count)


def unexplained_failures(summary: Summary) -> list[FailedTest]:
    """Return the failed tests whose error no verdict shows. A test may catch a run's error, and fail later."""
    failed_runs = [run for run in summary.runs if has_failed(run)]
    explained = {run.test for run in failed_runs if run.has_change_failed}
    explained |= {check.test for check in summary.shutdowns or () if check.result.fault}
    with_failed_run = {run.test for run in failed_runs}
    return [
        failure
        for failure in summary.failed_tests or ()
        if failure.test not in explained
        and not (failure.test in with_failed_run and failure.error.startswith(_ERRORS_OF_A_RUN))
    ]


def _has_fault(run: RunSummary) -> bool:
    """Whether the run is invalid or over budget, or its change has failed."""
    return bool(run.has_change_failed or run.violations or run.broken or run.concluded.result in _FAILURES)


def has_failed(run: RunSummary) -> bool:
    """Whether the run has a fault that its test did not expect, by catching the error or by being marked `xfail`."""
    return _has_fault(run) and not run.expected and run.test_failed is not False


def is_failure(run: RunSummary) -> bool:
    """Whether the run has failed, its test has, or the run is worse than its baseline."""
    return has_failed(run) or bool(run.test_failed or run.regressions)


def is_good(run: RunSummary) -> bool:
    """Whether the run is conclusive and no failure; if it only measures, also free of losses and duplicates."""
    has_unjudged_losses = not run.budget and bool(run.lost or run.classes.duplicate)
    is_conclusive = run.valid and not run.is_unproven and not run.has_change_failed
    return is_conclusive and not is_failure(run) and not has_unjudged_losses


def result_word(run: RunSummary) -> str:
    """Return the word that begins the run's verdict."""
    result = run.concluded.result
    if is_failure(run):
        return Word.FAILED if result is Word.PASSED else result
    if _has_fault(run):
        return EXPECTED
    return _MEASURED if result is Word.PASSED and not is_good(run) else result


def shown_conclusion(run: RunSummary, conclusion: Conclusion) -> Conclusion:
    """Return the run's conclusion, or its brief form, with the reasons for `result_word`."""
    totals = " ".join(filter(None, [conclusion.totals, *_remarks(run)]))
    is_overruled = conclusion.result is Word.PASSED and is_failure(run)
    return structs.replace(conclusion, totals=totals, safety={} if is_overruled else conclusion.safety)


def _remarks(run: RunSummary) -> Iterator[str]:
    limits_losses = any(limit.key == "lost" or limit.key in OF_LOSSES for limit in run.budget)
    if run.lost > (run.accepted_lost or 0) and not limits_losses:
        yield "The budget does not limit lost requests."
    if run.test_failed and not has_failed(run):
        yield "The test did not pass."
    if run.regressions and run.concluded.result is Word.PASSED:
        yield "The run is worse than its baseline."


def failed_limits(run: RunSummary) -> list[str]:
    """Return the limits of its budget and of its baseline that the run has exceeded."""
    return [*run.broken, *(run.regressions or ())]


def has_passed(check: ShutdownSummary) -> bool:
    return not (check.result.fault or check.result.not_tested)
