"""pytest's hooks, registered as `swarm_rollout`. Nothing but wiring: each hook calls the file that knows.

Nothing here may import docker, testcontainers, tabulate, jinja2 or (ever) locust: `pytest --help` and `--collect-only`
must work without them, and importing locust would patch the sockets of the whole pytest process.
"""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Generator
from typing import Any

import pytest

from pytest_swarm import options
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.plugin import errors, failures, locust_plugin, markers, workers
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.session.session import Session, session_key, session_of

_EXITS_WITHOUT_FAILURE = (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)
pytest_plugins = ("pytest_swarm.plugin.fixtures",)


@dataclasses.dataclass(frozen=True)
class StepReport:
    """A step of a cluster or a load, as `--durations` wants to have it."""

    duration: float
    nodeid: str
    when: str = "swarm"


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    options.register(parser)
    locust_plugin.hold_back(parser, pluginmanager)


@pytest.hookimpl(wrapper=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> Generator[None]:
    yield
    locust_plugin.let_in(early_config)


def pytest_configure(config: pytest.Config) -> None:
    markers.register(config)
    settled = options.resolve(config.getoption, os.environ, config.getini)
    session = Session(settled, Progress.on_standard_error())
    config.stash[session_key()] = session
    config.pluginmanager.register(workers.FigureCollector(session), "swarm_figures")


def pytest_unconfigure(config: pytest.Config) -> None:
    session = config.stash.get(session_key(), None)
    if session is not None:
        session.progress.close()


def pytest_sessionstart(session: pytest.Session) -> None:
    if workers.judges(session.config):
        workers.require_folders(session_of(session.config))
        workers.load_baseline(session_of(session.config))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionfinish(session: pytest.Session) -> Generator[None]:
    workers.send_outcome(session.config)
    own = session_of(session.config)
    if workers.judges(session.config) and workers.has_regressed(own):
        _fail(session)
    own.has_failed = session.exitstatus not in _EXITS_WITHOUT_FAILURE
    yield
    # Within the yield, the terminal's summary has written the reports.
    if own.lacks_reports:
        _fail(session)


def _fail(session: pytest.Session) -> None:
    if session.exitstatus in _EXITS_WITHOUT_FAILURE:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    workers.take_outcome(session_of(node.config), node)


def pytest_report_header(config: pytest.Config) -> list[str]:
    settled = session_of(config).options
    if settled.is_existing:
        return _existing_swarm(settled)
    engines = f"{'engine' if len(settled.engines) == 1 else 'engines'} {', '.join(settled.engines)}"
    line = f"swarm: {settled.nodes} nodes, {settled.managers} managers, {engines}, keep {settled.keep}"
    notes = [engine_named(name).header_note() for name in settled.engines]
    return [line, *(f"swarm: {note}" for note in notes if note)]


def pytest_report_collectionfinish(config: pytest.Config) -> list[str]:
    # With -q there is no header. A SWARM_HOST that a deployment has left in the environment must not go unseen.
    settled = session_of(config).options
    is_quiet = config.getoption("verbose") < 0
    return _existing_swarm(settled) if is_quiet and settled.is_existing else []


def _existing_swarm(settled: options.Options) -> list[str]:
    rights = "with faults" if settled.allow_faults else "without faults"
    where = f"the one at {settled.context or settled.host}, which runs already"
    return [f"swarm: {where}; {rights}; named by {settled.existing_by}"]


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    options = session_of(metafunc.config).options
    if len(options.engines) > 1 and "swarm_engine" in metafunc.fixturenames:
        # The scope lets pytest put the tests of an engine together: one cluster after the other.
        metafunc.parametrize("swarm_engine", options.engines, indirect=True, scope="session")
    repeat = options.repeat
    if repeat > 1 and "swarm" in metafunc.fixturenames:
        metafunc.fixturenames.append("swarm_repetition")
        metafunc.parametrize("swarm_repetition", range(1, repeat + 1), ids=lambda number: f"run{number}")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    session_of(item.config).another_test_follows = False
    # A bad word is found before a cluster is booted for it.
    markers.marked_budget(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    yield
    markers.require_judgement(item)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    # An interrupted test is taken down without this hook, and one that ends the session (-x) has no next.
    session_of(item.config).another_test_follows = nextitem is not None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    errors.shorten(item, call)
    report = yield
    if report.failed:
        failures.note(session_of(item.config), item, report)
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    from pytest_swarm.session.reports import conclude

    session = session_of(config)
    if config.getoption("durations") is not None:
        # pytest lists them among its own. The empty name is that of what its summary does not count.
        steps = [StepReport(step.seconds, step.name) for step in session.progress.durations.steps]
        terminalreporter.stats.setdefault("", []).extend(steps)
    with errors.as_line(session, terminalreporter):
        conclude(session, terminalreporter)
