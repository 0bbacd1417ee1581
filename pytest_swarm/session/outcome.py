"""Collects what one process has to report, and joins the outcomes of pytest-xdist's workers."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from pytest_swarm.analysis.scenario_names import name_with_file, short_names
from pytest_swarm.measure.result import Result
from pytest_swarm.report.drawing import draw
from pytest_swarm.report.github import run_annotation
from pytest_swarm.report.model import SCHEMA_VERSION, RunSummary, StepSummary, Summary
from pytest_swarm.report.process_outcome import ProcessOutcome, TerminalVerdict
from pytest_swarm.report.summary import summarize_cluster, summarize_failure, summarize_run
from pytest_swarm.report.terminal import entry_hints
from pytest_swarm.session.session import Session
from pytest_swarm.verdict.conclusion import sections_of, without_routine


def summarize(session: Session) -> Summary:
    """Return the content of `summary.json` for this process."""
    return Summary(
        schema_version=SCHEMA_VERSION,
        created=time.time(),
        clusters=[summarize_cluster(cluster) for cluster in session.clusters.values()],
        runs=[
            summarize_run(run, session.dialect, is_expected=session.expects(run), regressions=session.regressions)
            for run in session.runs
        ],
        failures=[summarize_failure(archive) for archive in session.failure_archives],
        shutdowns=list(session.shutdowns) or msgspec.UNSET,
        steps=[StepSummary(**dataclasses.asdict(step)) for step in session.progress.durations.steps] or msgspec.UNSET,
        failed_tests=list(session.failed_tests) or msgspec.UNSET,
        without_load=[observed for observed, _ in session.without_load] or msgspec.UNSET,
    )


def outcome_of(session: Session) -> ProcessOutcome:
    has_page = session.options.report_dir is not None
    summary = summarize(session)
    return ProcessOutcome(
        summary=summary,
        drawings=[draw(run) for run in session.runs] if has_page else [],
        drawings_without_load=[drawing for _, drawing in session.without_load],
        sections=[sections_of(run) for run in session.runs],
        verdicts=[_verdict(session, *run) for run in zip(session.runs, summary.runs, strict=True)],
        progress=[] if session.dialect.is_command else list(session.progress.history),
        annotations=[run_annotation(run) for run in session.runs],
        not_archived=list(session.failures_not_archived),
        hints=[*dict.fromkeys(session.notes), *_hints(session)],
    )


def _verdict(session: Session, run: Result, summary: RunSummary) -> TerminalVerdict:
    is_explained = (summary.test, summary.load) in session.explained_runs
    brief = (
        None if session.is_verbose else without_routine(run, summary.concluded, summary.problems or (), session.dialect)
    )
    return TerminalVerdict(brief, is_explained)


def _hints(session: Session) -> list[str]:
    return [line for cluster in session.kept_clusters for line in entry_hints(cluster)]


@contextlib.contextmanager
def noting_kept_clusters(session: Session) -> Iterator[None]:
    """Attach the instructions for entering the kept clusters to an exception, because no report will print them."""
    try:
        yield
    except BaseException as error:
        for line in _hints(session):
            error.add_note(line)
        raise


def to_message(outcome: ProcessOutcome) -> dict[str, Any]:
    """Convert an outcome to plain data, which is all that a worker can send."""
    message: dict[str, Any] = msgspec.to_builtins(outcome)
    return message


def from_message(message: dict[str, Any]) -> ProcessOutcome:
    return msgspec.convert(message, ProcessOutcome)


def joined(outcomes: Sequence[ProcessOutcome]) -> ProcessOutcome:
    """Join the outcomes of all processes, in their order."""
    runs = [run for outcome in outcomes for run in outcome.summary.runs]
    names = short_names((run.test for run in runs), (name_with_file,))
    summary = Summary(
        schema_version=SCHEMA_VERSION,
        created=time.time(),
        clusters=[cluster for outcome in outcomes for cluster in outcome.summary.clusters],
        runs=[msgspec.structs.replace(run, scenario=names[run.test]) for run in runs],
        failures=[failure for outcome in outcomes for failure in outcome.summary.failures],
        shutdowns=[check for outcome in outcomes for check in outcome.summary.shutdowns or ()] or msgspec.UNSET,
        steps=[step for outcome in outcomes for step in outcome.summary.steps or ()] or msgspec.UNSET,
        failed_tests=[test for outcome in outcomes for test in outcome.summary.failed_tests or ()] or msgspec.UNSET,
        without_load=[each for outcome in outcomes for each in outcome.summary.without_load or ()] or msgspec.UNSET,
    )
    lists = [name for name in ProcessOutcome.__struct_fields__ if name != "summary"]
    return ProcessOutcome(
        summary, **{name: [item for outcome in outcomes for item in getattr(outcome, name)] for name in lists}
    )
