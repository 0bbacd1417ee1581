"""What a session as a whole is judged by: the baseline it is compared with, and what workers hand over.

With pytest-xdist, clusters and loads are in the workers, each with a cluster of its own. So the figures come from the
tests' reports, which reach the process that judges, and each worker's outcome follows at its end.
"""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from pytest_swarm.analysis.baseline import compare, with_whole_names
from pytest_swarm.host.writable import write_problem
from pytest_swarm.report.junit import figures_in, tells_of_a_load
from pytest_swarm.session import baseline_store
from pytest_swarm.session.session import Session, session_of

_WORKERS_KEY = "swarm"


class FigureCollector:
    """A plugin of its own, because this hook is not told whose report it is."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Keep the figures of the loads of a test that has been taken down."""
        if report.when == "teardown":
            if tells_of_a_load(report.user_properties):
                self._session.tests_with_loads.add(report.nodeid)
            for run, figures in figures_in(report.user_properties).items():
                self._session.figures[f"{report.nodeid} {run}"] = figures


def judges(config: pytest.Config) -> bool:
    """Whether this process judges the session: not a worker of pytest-xdist, and not one that only collects."""
    return not hasattr(config, "workerinput") and not config.getoption("collectonly")


def require_folders(session: Session) -> None:
    """Raise pytest.UsageError when the results of the session could not be written in the end."""
    options = session.options
    folders = {"--swarm-report-dir": options.report_dir, "--swarm-storage": options.storage if options.save else None}
    for option, folder in folders.items():
        if folder is not None and (problem := write_problem(folder)):
            raise pytest.UsageError(f"{option} is {str(folder)!r}: {problem}")


def load_baseline(session: Session) -> None:
    """Read the baseline to compare with before anything runs. Raises pytest.UsageError when there is none."""
    options = session.options
    if options.compare is None:
        return
    try:
        session.baseline, session.baseline_format = baseline_store.read(options.storage, options.compare)
    except baseline_store.BadBaseline as error:
        raise pytest.UsageError(f"--swarm-compare is {options.compare!r}: {error}") from None


def has_regressed(session: Session) -> bool:
    """Compare with the baseline, if there is one; whether a figure got worse by more than it may."""
    if session.baseline is None:
        return False
    then = session.baseline
    ambiguous: tuple[str, ...] = ()
    if session.baseline_format == baseline_store.SHORT_NAMES_FORMAT:
        then, ambiguous = with_whole_names(then, session.tests_with_loads)
    comparison = compare(then, session.figures, session.options.compare_fail)
    session.comparison = dataclasses.replace(comparison, ambiguous=ambiguous)
    return bool(session.comparison.regressions)


def send_outcome(config: pytest.Config) -> None:
    """In a worker at its end: hand over what it has to report."""
    output = getattr(config, "workeroutput", None)
    if output is not None:
        from pytest_swarm.session.outcome import outcome_of, to_message

        output[_WORKERS_KEY] = to_message(outcome_of(session_of(config)))


def take_outcome(session: Session, node: Any) -> None:
    """In the process that reports: keep what a worker has handed over; one that crashed has handed over nothing."""
    message = getattr(node, "workeroutput", {}).get(_WORKERS_KEY)
    if message is not None:
        from pytest_swarm.session.outcome import from_message

        session.outcomes_of_workers.append(from_message(message))
