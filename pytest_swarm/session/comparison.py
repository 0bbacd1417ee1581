"""Reads a session's baseline, and compares its results with it."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

from pytest_swarm.analysis.baseline import compare, with_full_names
from pytest_swarm.cluster.engines import Engine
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
        baseline = _read(session, options.compare)
        session.baseline = baseline.runs
        session.baseline_format = baseline.format
        session.baseline_docker_version = baseline.docker_version
        session.baseline_needs_ipvs = baseline.needs_ipvs_for_mesh


def match_baseline(session: Session, engine: Engine) -> None:
    """Make the engine publish ports in host mode if the session's baseline was measured so. Raises UsageError."""
    if engine.has_stand_in and session.options.compare is not None:
        # It is read again, because a worker of pytest-xdist does not have it.
        engine.forces_host_mode = _read(session, session.options.compare).needs_ipvs_for_mesh


def _read(session: Session, name: str) -> baseline_store.SavedBaseline:
    prefix = session.dialect.option_prefix
    try:
        return baseline_store.read(session.options.storage, name, prefix)
    except baseline_store.BadBaseline as error:
        raise UsageError(f"{prefix}compare is {name!r}: {error}") from None


def has_regressed(session: Session, measures: Callable[[str, str], bool] | None = None) -> bool:
    """Compare the session with its baseline, if any, and return whether a metric rose beyond its tolerance."""
    if session.baseline is None:
        return False
    baseline = session.baseline
    ambiguous: tuple[str, ...] = ()
    if session.baseline_format == baseline_store.SHORT_NAMES_FORMAT:
        baseline, ambiguous = with_full_names(baseline, session.tests_with_loads)
    comparison = compare(baseline, session.figures, session.options.compare_fail, measures)
    session.comparison = dataclasses.replace(comparison, ambiguous=ambiguous, baseline=session.options.compare or "")
    return bool(session.comparison.regressions)
