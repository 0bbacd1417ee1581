"""The pytest front end, registered as `swarm_rollout`. This module has only the hooks.

Every pytest run loads it, so the hooks import what they need only once a test or an option uses the plugin. No part of
the plugin imports locust, which would patch the sockets of the whole pytest process.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
from collections.abc import Generator, Sequence
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.options import ENGINE_NAMES, Options
from pytest_swarm.plugin import attempts, errors, fixtures, locust_plugin, markers, options, workers
from pytest_swarm.plugin.stash import SESSION_KEY, session_of
from pytest_swarm.runtime import engine_variables
from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.progress import Progress, TimedStep
from pytest_swarm.session.session import Session

if TYPE_CHECKING:
    from pytest_swarm.report.model import StepSummary

_SECTION_KEY = pytest.StashKey[list[str]]()
"""The lines of the section `swarm` in pytest's summary."""


@dataclasses.dataclass(frozen=True)
class StepReport:
    """A step of a cluster or a load, in the form that `--durations` lists."""

    duration: float
    nodeid: str
    when: str = "swarm"


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    options.register(parser)
    pluginmanager.register(fixtures)
    locust_plugin.block(parser, pluginmanager)


@pytest.hookimpl(wrapper=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> Generator[None]:
    yield
    locust_plugin.unblock(early_config)


def pytest_configure(config: pytest.Config) -> None:
    if "SWARM_ROLLOUT_HOOKS" in os.environ:
        # This pytest is the command of --run. If it replaces PYTHONPATH, it hides the entry point of these hooks.
        from pytest_swarm.checks.release.stages.runner import pytest_hook

        pytest_hook.pytest_cmdline_main(config)
        pytest_hook.pytest_configure(config)
    config.add_cleanup(engine_variables.pin())
    markers.register(config)
    session = Session(options.resolve(config.getoption, os.environ, config.getini), Progress.on_standard_error())
    session.is_pytest = True
    session.progress.is_brief = config.getoption("verbose", 0) <= 0
    workers.take_start(session, config)
    config.stash[SESSION_KEY] = session
    config.pluginmanager.register(workers.FigureCollector(session), "swarm_figures")


def pytest_unconfigure(config: pytest.Config) -> None:
    session = config.stash.get(SESSION_KEY, None)
    if session is not None:
        session.progress.close()


def pytest_sessionstart(session: pytest.Session) -> None:
    own = session_of(session.config)
    uses_files = own.options.report_dir or own.options.save or own.options.compare
    if uses_files and workers.is_controller(session.config):
        from pytest_swarm.runtime.host.entry_point import UsageError
        from pytest_swarm.runtime.host.report_lock import exclusive
        from pytest_swarm.session.comparison import load_baseline

        try:
            load_baseline(own)
            locked = contextlib.ExitStack()
            session.config.add_cleanup(locked.close)
            locked.enter_context(exclusive(own.report_dir, "--swarm-report-dir"))
        except UsageError as error:
            raise pytest.UsageError(str(error)) from None


@pytest.hookimpl(wrapper=True, tryfirst=True, specname="pytest_sessionfinish")
def pytest_sessionfinish_first(session: pytest.Session) -> Generator[None]:
    workers.send_outcome(session.config)
    yield


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """Runs after the fixtures of an interrupted test have ended, and after other plugins have set the exit status."""
    own = session_of(session.config)
    # A worker would append a verdict of only its own tests to GitHub's step summary.
    if not workers.is_controller(session.config):
        return
    if own.is_unused and own.baseline is None and session.exitstatus == pytest.ExitCode.OK:
        return
    from pytest_swarm.plugin.ending import end_session
    from pytest_swarm.plugin.terminal_guard import TerminalGuard

    session.config.stash[_SECTION_KEY] = end_session(own, session)
    has_spoken = session.config.stash[_SECTION_KEY] or not own.is_unused
    if has_spoken and session.config.pluginmanager.has_plugin("terminalreporter"):
        session.config.pluginmanager.register(TerminalGuard(session.config))


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:
    workers.send_start(session_of(node.config), node)


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    workers.take_outcome(session_of(node.config), node)


def pytest_report_header(config: pytest.Config) -> list[str]:
    # A SWARM_HOST that a deploy script left in the environment must be visible.
    chosen = session_of(config).options
    return _existing_swarm(chosen) if chosen.is_existing else []


def pytest_report_collectionfinish(config: pytest.Config, items: Sequence[pytest.Item]) -> list[str]:
    chosen = session_of(config).options
    has_header = config.getoption("verbose") >= 0 and not config.getoption("no_header")
    if chosen.is_existing:
        return [] if has_header else _existing_swarm(chosen)
    boots = any(map(markers.uses_cluster, items))
    return _local_cluster(chosen) if boots and has_header else []


def _local_cluster(chosen: Options) -> list[str]:
    names = ", ".join(ENGINE_NAMES[engine] for engine in chosen.engines)
    engines = f"{'engine' if len(chosen.engines) == 1 else 'engines'} {names}"
    size = f"{counted(chosen.nodes, 'node')}, {counted(chosen.managers, 'manager')}"
    own_docker = f", Docker from {chosen.docker_from}" if chosen.docker_from else ""
    return [f"swarm: {size}, {engines}, keep {chosen.keep}{own_docker}"]


def _existing_swarm(chosen: Options) -> list[str]:
    rights = "with faults" if chosen.allow_faults else "without faults"
    return [f"swarm: the existing swarm at {chosen.context or chosen.host}; {rights}; set by {chosen.existing_by}"]


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    chosen = session_of(metafunc.config).options
    if len(chosen.engines) > 1 and "swarm_engine" in metafunc.fixturenames:
        # With this scope, pytest groups the tests by engine, so only one cluster runs at a time.
        metafunc.parametrize("swarm_engine", chosen.engines, indirect=True, scope="session")
    if metafunc.definition.get_closest_marker(markers.VERSION_SKEW):
        if "version_combination" not in metafunc.fixturenames:
            metafunc.fixturenames.append("version_combination")
        # With this scope, all tests run in one combination before the release advances to the next.
        metafunc.parametrize("version_combination", markers.COMBINATIONS, indirect=True, scope="session")
    if markers.HISTORY in metafunc.fixturenames:
        from pytest_swarm.plugin.search.histories import parametrize

        parametrize(metafunc, chosen)
    repeat = chosen.repeat
    if repeat > 1 and "swarm" in metafunc.fixturenames:
        metafunc.fixturenames.append("swarm_repetition")
        metafunc.parametrize("swarm_repetition", range(1, repeat + 1), ids=lambda number: f"run{number}")


def pytest_itemcollected(item: pytest.Item) -> None:
    if markers.uses_cluster(item):
        item.add_marker(markers.CLUSTER)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
    yield
    # Other plugins have now added their markers, and deselected tests.
    count = len(items)
    markers.reject_mistakes(items)
    if len(items) < count and workers.is_worker(config) and not config.getoption("continue_on_collection_errors"):
        items.clear()  # pytest-xdist would go on, and boot a cluster for the other tests


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    if session_of(session.config).options.search_time:
        markers.alternate_searches(session.items)
    markers.restore_release_order(session.items)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    is_inspected = item.config.getoption("usepdb", False) or item.config.getoption("setuponly", False)
    if is_inspected or not (isinstance(item, pytest.Function) and markers.is_search(item)):
        return None
    from pytest_swarm.plugin.search.phases import run_attempt
    from pytest_swarm.plugin.search.protocol import run_history

    if markers.ATTEMPT_KEY in item.stash:
        run_attempt(item, nextitem)
    else:
        run_history(item, nextitem)
    return True


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    session_of(item.config).another_test_follows = False
    session_of(item.config).progress.durations.test = item.nodeid
    session_of(item.config).progress.is_mid_line = True
    attempts.begin_attempt(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    __tracebackhide__ = True
    shutdown = item.stash.get(markers.SHUTDOWN_KEY, None)
    try:
        yield
    except Exception as error:
        if markers.RECOVERY_KEY in item.stash:
            item.stash[markers.RECOVERY_KEY].after_failure(error)
        if shutdown is not None:
            shutdown.after_failure(error)
        raise
    markers.require_disturbed_update(item)
    for check in item.stash.get(markers.AFTER_TEST_KEY, ()):
        check.after_pass()
    item.stash[markers.HAS_PASSED_KEY] = True
    markers.require_completed_load(item)


@pytest.hookimpl(wrapper=True, tryfirst=True, specname="pytest_runtest_call")
def pytest_runtest_call_of_search(item: pytest.Item) -> Generator[None, None, None]:
    """Wraps the checks that follow a test too, because a search may accept their failures."""
    __tracebackhide__ = True
    try:
        yield
    except (Exception, pytest.fail.Exception) as error:
        if isinstance(item, pytest.Function) and markers.is_search(item):
            from pytest_swarm.plugin.search.causes import xfail_if_accepted

            xfail_if_accepted(item, error)
        raise


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    # An interrupted test is torn down without this hook, and one that ends the session (-x) has no next item.
    session_of(item.config).another_test_follows = nextitem is not None
    session_of(item.config).progress.is_mid_line = True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    session_of(item.config).progress.clear()
    errors.shorten(item, call)
    report = yield
    if markers.ATTEMPT_KEY in item.stash:
        return report
    if report.failed and call.when == "call" and markers.LAST_REQUESTS_KEY in item.stash:
        report.sections.append(("last requests", "\n".join(item.stash[markers.LAST_REQUESTS_KEY]())))
    if report.failed and call.excinfo is not None and markers.ended_runs(item):
        from pytest_swarm.plugin.failure_text import show_only_problems

        show_only_problems(item, call.excinfo, report)
    if report.failed:
        from pytest_swarm.plugin.failures import record_failure

        record_failure(session_of(item.config), item, report)
    return report


def _step_reports(session: Session) -> list[StepReport]:
    """Name each step after its test. Only a test's further loads keep their number."""
    of_workers = [step for outcome in session.outcomes_of_workers for step in outcome.summary.steps or ()]
    steps: list[TimedStep | StepSummary] = [*session.progress.durations.steps, *of_workers]
    return [StepReport(step.seconds, f"{step.test}: {step.name.removeprefix('load1: ')}") for step in steps]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.getoption("durations") is not None:
        # pytest lists these among its own durations, and does not count reports under "" as test outcomes.
        terminalreporter.stats.setdefault("", []).extend(_step_reports(session_of(config)))
    if lines := config.stash.get(_SECTION_KEY, []):
        from pytest_swarm.plugin.terminal_guard import harmless
        from pytest_swarm.report.terminal import REGRESSION

        terminalreporter.section("swarm")
        for line in lines:
            terminalreporter.write_line(harmless(line), red=line.startswith(REGRESSION))
    categories = ("failed", "passed", "xfailed", "skipped")
    reports = [report for category in categories for report in terminalreporter.stats.get(category, ())]
    if histories := [report for report in reports if hasattr(report, "swarm_history")]:
        from pytest_swarm.plugin.search.summary import outcomes_of, summary_lines
        from pytest_swarm.plugin.terminal_guard import harmless

        terminalreporter.section("swarm search")
        for line in summary_lines(outcomes_of(histories)):
            terminalreporter.write_line(harmless(line))
