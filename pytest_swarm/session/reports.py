"""Reports on a session: the table on the terminal, `summary.json`, `report.html`, GitHub's summary and a baseline."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.report.github import append_summary, error_commands, step_summary
from pytest_swarm.report.summary import write_summary
from pytest_swarm.report.terminal import REGRESSION, comparison_lines, failure_lines, figure_lines
from pytest_swarm.session import baseline_store
from pytest_swarm.session.outcome import Outcome, joined, outcome_of
from pytest_swarm.session.session import Session

if TYPE_CHECKING:
    import pytest


def conclude(session: Session, reporter: pytest.TerminalReporter) -> None:
    """Write the reports, and say all results on pytest's terminal. Raises as `written` does."""
    for number, line in enumerate(written(session)):
        if number == 0:
            reporter.section("swarm")
        reporter.write_line(line, red=line.startswith(REGRESSION))


def conclude_command(session: Session) -> None:
    """Write the reports, and say all but the figures: a command has said in its verdict what they are.

    Raises as `written` does.
    """
    for line in command_lines(session):
        sys.stdout.write(f"{line}\n")


def command_lines(session: Session) -> Iterator[str]:
    """The same, for a caller that prints the lines itself."""
    return written(session, has_figures=False, prefix="--")


def written(session: Session, *, has_figures: bool = True, prefix: str = "--swarm-") -> Iterator[str]:
    """Write the reports one by one, and say each result once it is there. Options that a line names have the prefix.

    There is none if the session had no cluster and no load, and was not to be compared or saved. Raises ExceptionGroup
    in the end if some could not be written.
    """
    outcome = joined([outcome_of(session), *session.outcomes_of_workers])
    if outcome.is_empty and not (session.comparison or session.options.save):
        return
    summary, baseline = outcome.summary, session.options.compare or ""
    unwritten: list[OSError] = []
    if has_figures:
        yield from figure_lines(summary)
    if (summary.clusters or summary.runs) and session.options.report_dir is not None:
        with _noting(unwritten):
            for path in _write_files(outcome, session.options.report_dir):
                yield f"written: {path}"
    yield from failure_lines(summary.failures, outcome.not_archived)
    if session.comparison is not None:
        yield from comparison_lines(session.comparison, baseline)
        yield from (f"{REGRESSION}{sentence}" for sentence in session.comparison.regressions)
    with _noting(unwritten):
        file = os.environ.get("GITHUB_STEP_SUMMARY")
        if file and (summary.runs or session.comparison is not None):
            append_summary(Path(file), step_summary(summary.runs, session.comparison, baseline))
    if os.environ.get("GITHUB_ACTIONS") == "true":
        yield from error_commands(outcome.annotations)
    if session.options.save is not None:
        with _noting(unwritten):
            yield _save(session, session.options.save, prefix)
    yield from outcome.hints
    if unwritten:
        raise ExceptionGroup("reports could not be written", unwritten)


@contextlib.contextmanager
def _noting(errors: list[OSError]) -> Iterator[None]:
    """Go on after a report that cannot be written: others can, and a cluster that was kept has to be told."""
    try:
        yield
    except OSError as error:
        errors.append(error)


def _write_files(outcome: Outcome, directory: Path) -> Iterator[Path]:
    yield write_summary(directory, outcome.summary)
    if outcome.summary.runs:
        # Sessions without a page need not load what fills it in.
        from pytest_swarm.report.page import write_page

        yield write_page(directory, outcome.summary, outcome.drawings)


def _save(session: Session, name: str, prefix: str) -> str:
    figures = session.figures
    if not figures:
        return f"not saved: this session has no valid run to keep as baseline {name}"
    if session.has_failed:
        # Else a retry would be compared with the failure, and pass.
        return f"not saved: only a passing run becomes baseline {name}; to accept these figures, use a wider budget"
    path = baseline_store.save(session.options.storage, name, session.options.engines, figures)
    return f"saved: {path} with {len(figures)} runs; compare with {prefix}compare={name}"
