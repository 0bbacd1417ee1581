"""Carries results to the process that reports.

With pytest-xdist, each worker has its own cluster. The figures travel in the tests' reports, and the rest of a worker's
outcome follows when it exits.
"""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.plugin.stash import session_of
from pytest_swarm.session.session import Session

_WORKER_KEY = "swarm"


class FigureCollector:
    """Collects the failures and each test's metrics. It is an object, because its hooks do not receive the config."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._session.failed_reports.append(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and not hasattr(report, "wasxfail"):  # as pytest counts its failures
            self._session.failed_reports.append(report)
        if report.when != "teardown":
            return
        if report.nodeid in self._session.tests_with_loads:  # the test ran again
            earlier = self._session.figures.items()
            self._session.figures = {key: kept for key, kept in earlier if key.rpartition(" ")[0] != report.nodeid}
        if not any(str(name).startswith("swarm.") for name, _ in report.user_properties):
            return
        from pytest_swarm.report.junit import figures_in

        self._session.tests_with_loads.add(report.nodeid)
        for run, figures in figures_in(report.user_properties).items():
            self._session.figures[f"{report.nodeid} {run}"] = figures


def is_worker(config: pytest.Config) -> bool:
    return hasattr(config, "workerinput")


def is_controller(config: pytest.Config) -> bool:
    """Whether this process decides the session's outcome: it is no xdist worker, and does not only collect."""
    return not is_worker(config) and not config.getoption("collectonly")


def send_start(session: Session, node: Any) -> None:
    """In the controller, pass its start to a worker. One that replaces a crashed worker must not get more time."""
    node.workerinput[_WORKER_KEY] = session.began


def take_start(session: Session, config: pytest.Config) -> None:
    session.began = getattr(config, "workerinput", {}).get(_WORKER_KEY, session.began)


def send_outcome(config: pytest.Config) -> None:
    """In a worker, pass its outcome to the controller."""
    output = getattr(config, "workeroutput", None)
    if output is not None and not session_of(config).is_unused:
        from pytest_swarm.session.outcome import outcome_of, to_message

        output[_WORKER_KEY] = to_message(outcome_of(session_of(config)))


def take_outcome(session: Session, node: Any) -> None:
    """In the controller, store a worker's outcome. A worker that crashed, or did not use the plugin, has sent none."""
    message = getattr(node, "workeroutput", {}).get(_WORKER_KEY)
    if message is not None:
        from pytest_swarm.session.outcome import from_message

        session.outcomes_of_workers.append(from_message(message))
