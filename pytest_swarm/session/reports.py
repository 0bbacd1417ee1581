"""Writes the reports of a session: `summary.json`, `report.html`, GitHub's summary and the baseline."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec import UNSET, structs

from pytest_swarm.analysis.baseline import Comparison
from pytest_swarm.report.github import (
    append_summary,
    early_summary,
    error_commands,
    failure_annotations,
    line_annotations,
    step_summary,
)
from pytest_swarm.report.headline import has_failed, headline
from pytest_swarm.report.model import RunSummary, Summary
from pytest_swarm.report.overview import Overview
from pytest_swarm.report.process_outcome import ProcessOutcome
from pytest_swarm.report.summary import write_summary
from pytest_swarm.report.terminal import (
    comparison_lines,
    docker_versions,
    failure_lines,
    regression_lines,
    summary_lines,
    version_change,
)
from pytest_swarm.runtime.host.error_format import format_error
from pytest_swarm.runtime.styles import RunnerCommand
from pytest_swarm.session import baseline_store
from pytest_swarm.session.outcome import joined, outcome_of
from pytest_swarm.session.session import Session
from pytest_swarm.verdict.sections import ReportSection

_PROGRESS_FILE = "progress.log"


def write_reports(
    session: Session, *, has_figures: bool = True, has_paths: bool = True, overview: Overview | None = None
) -> Iterator[str]:
    """Write the reports one by one, and yield the lines for the terminal.

    A report that cannot be written does not stop the others: an ExceptionGroup is raised at the end.
    """
    outcome = joined([outcome_of(session), *session.outcomes_of_workers])
    comparison = session.comparison
    if outcome.is_empty and not (comparison or session.options.save or session.early_verdict or session.failure):
        return
    summary = _with_result(outcome.summary, session)
    docker_version = docker_versions(summary.runs)
    # Only a note: a comparison across versions shows what an upgrade of Docker changes.
    note = version_change(session.baseline_docker_version, docker_version)
    errors: list[OSError] = []

    def write_folder() -> list[str]:
        return list(_write_folder(session, structs.replace(outcome, summary=_with_errors(summary, errors)), overview))

    if has_figures:
        yield from summary_lines(summary, outcome.verdicts, is_verbose=session.is_verbose)
    with _collecting(errors):
        yield from (line for line in write_folder() if has_paths)
    yield from failure_lines(summary.failures, outcome.not_archived)
    if comparison is not None:
        yield from comparison_lines(comparison)
        yield from filter(None, [note])
        yield from regression_lines(comparison)
    if os.environ.get("GITHUB_ACTIONS") == "true":
        failures = error_commands(failure_annotations(summary, outcome.annotations, comparison))
        yield from map(RunnerCommand, [*failures, *line_annotations(outcome.sections)])
    if session.options.save is not None:
        with _collecting(errors):
            yield _save(session, session.options.save, docker_version, has_failed=session.has_failed or bool(errors))
    # The step summary comes last, because it cannot be corrected.
    with _collecting(errors):
        _write_step_summary(session, _with_errors(summary, errors), note, outcome.sections)
    yield from outcome.hints
    if errors:
        with contextlib.suppress(OSError):  # the folder itself may be at fault
            write_folder()
        raise ExceptionGroup("reports could not be written", errors)


def not_written(errors: ExceptionGroup[OSError]) -> str:
    """Return the message for the errors of `write_reports`."""
    return f"Some reports were not written: {format_error(errors)}"


def _with_result(summary: Summary, session: Session) -> Summary:
    """Add what is known only when all processes have ended: how each run's test ended, and why the session fails."""
    failed_tests = {failure.test for failure in session.failed_tests}
    runs = []
    for run in summary.runs:
        if session.is_pytest:
            was_interrupted = session.has_failed and run.test not in session.tests_with_loads
            run = structs.replace(run, test_failed=was_interrupted or run.test in failed_tests)
        regressions = session.comparison.regressions_of(f"{run.test} {run.load}") if session.comparison else []
        runs.append(structs.replace(run, regressions=regressions or UNSET))
    without_load = [structs.replace(each, test_failed=each.test in failed_tests) for each in summary.without_load or ()]
    return structs.replace(
        summary,
        runs=runs,
        without_load=without_load or UNSET,
        search_findings=session.search_findings or UNSET,
        conclusion=session.early_pass or UNSET,
        session_failure=_session_failure(session, runs) or UNSET,
    )


def _with_errors(summary: Summary, errors: Sequence[OSError]) -> Summary:
    """Fail the summary of a session that fails only because another report could not be written."""
    if not errors or headline(summary).is_failure:
        return summary
    return structs.replace(summary, session_failure=not_written(ExceptionGroup("", errors)))


def _session_failure(session: Session, runs: Sequence[RunSummary]) -> str:
    """Return why the session fails, unless a failed test or run shows that."""
    if not session.has_failed or session.failed_tests or any(map(has_failed, runs)):
        return ""
    if session.failure:
        return session.failure
    if session.comparison and session.comparison.regressions:
        return "The figures are worse than the baseline"
    # A command has a verdict of its own for an unproven run, and for an end before its run.
    if session.early_verdict or (session.dialect.is_command and all(run.is_unproven for run in runs)):
        return ""
    return "The session failed or was interrupted: see its output"


def _write_step_summary(
    session: Session, summary: Summary, note: str, sections: Sequence[Sequence[ReportSection]]
) -> None:
    file = os.environ.get("GITHUB_STEP_SUMMARY")
    if file and session.early_verdict and not (summary.runs or summary.session_failure):
        append_summary(Path(file), early_summary(*session.early_verdict))
    elif file and (_has_results(summary) or session.comparison is not None):
        append_summary(Path(file), step_summary(summary, session.comparison, note, sections))


def _has_results(summary: Summary) -> bool:
    has_failure = summary.failed_tests or summary.session_failure
    return bool(summary.runs or summary.shutdowns or summary.without_load or summary.conclusion or has_failure)


def remove_reports(directory: Path) -> None:
    """Remove an earlier run's verdict, which would pass for that of a run that ends without one."""
    for name in ("report.html", "summary.json", _PROGRESS_FILE):
        with contextlib.suppress(OSError):  # writing the new file reports the problem
            (directory / name).unlink()


@contextlib.contextmanager
def _collecting(errors: list[OSError]) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        errors.append(error)


def _write_folder(session: Session, outcome: ProcessOutcome, overview: Overview | None) -> Iterator[str]:
    """Write the report folder, if there is one, and yield where the report is."""
    summary = outcome.summary
    if session.options.report_dir is None:
        if summary.runs and session.has_failed and not session.is_verbose:
            yield "Report: none; --swarm-report-dir=DIR writes one, with every lost request and each service's log"
    elif summary.clusters or _has_results(summary):
        paths = _write_files(outcome, session.options.report_dir, overview, session.comparison)
        if session.is_verbose:
            yield from (f"written: {path}" for path in paths)
        else:
            yield f"Report: {list(paths)[-1]}"


def _write_files(
    outcome: ProcessOutcome, directory: Path, overview: Overview | None, comparison: Comparison | None
) -> Iterator[Path]:
    if not outcome.summary.runs:
        remove_reports(directory)
    yield write_summary(directory, outcome.summary)
    if outcome.progress:
        (directory / _PROGRESS_FILE).write_text("\n".join([*outcome.progress, ""]), "utf-8", "backslashreplace")
    if _has_results(outcome.summary):
        # Jinja is imported only if there is a page to write.
        from pytest_swarm.report.page import write_page

        yield write_page(
            directory,
            outcome.summary,
            outcome.drawings,
            overview,
            comparison,
            outcome.drawings_without_load,
            outcome.sections,
        )


def _save(session: Session, name: str, docker_version: str, *, has_failed: bool) -> str:
    figures = session.figures
    if not figures:
        return f"not saved: there is no valid run to save as baseline {name}"
    if has_failed:
        # Otherwise a retry would be compared with the failure, and pass.
        return f"not saved: only a passing run becomes baseline {name}; to accept these figures, use a wider budget"
    options = session.options
    # A session that is compared with such a baseline has measured in the same way.
    path = baseline_store.save(
        options.storage, name, options.engines, figures, docker_version, needs_ipvs_for_mesh=session.baseline_needs_ipvs
    )
    runs = "1 run" if len(figures) == 1 else f"{len(figures)} runs"
    return f"saved: {path} with {runs}; compare with {session.dialect.option_prefix}compare={name}"
