"""Reads a session's baseline, and compares its results with it."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

from pytest_swarm.analysis.baseline import compare, with_full_names
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.host.writable import write_problem
from pytest_swarm.session import baseline_store
from pytest_swarm.session.session import Session


def load_baseline(session: Session) -> None:
    """Read the baseline, and check the result folders, before anything runs. Raises UsageError."""
    options = session.options
    prefix = session.dialect.option_prefix
    for name, folder in {"report-dir": options.report_dir, "storage": options.save and options.storage}.items():
        if folder and (problem := write_problem(folder)):
            raise UsageError(f"{prefix}{name} is {str(folder)!r}: {problem}")
    if options.compare is not None:
        try:
            baseline = baseline_store.read(options.storage, options.compare, prefix)
        except baseline_store.BadBaseline as error:
            raise UsageError(f"{prefix}compare is {options.compare!r}: {error}") from None
        session.baseline, session.baseline_format, session.baseline_docker_version = baseline


def has_regressed(session: Session, measures: Callable[[str, str], bool] | None = None) -> bool:
    """Compare the session with its baseline, if any, and return whether a metric rose beyond its tolerance."""
    if session.baseline is None:
        return False
    baseline = session.baseline
    ambiguous: tuple[str, ...] = ()
    if session.baseline_format == baseline_store.SHORT_NAMES_FORMAT:
        baseline, ambiguous = with_full_names(baseline, session.tests_with_loads)
    comparison = compare(baseline, session.figures, session.options.compare_fail, measures)
    session.comparison = dataclasses.replace(comparison, ambiguous=ambiguous)
    return bool(session.comparison.regressions)
