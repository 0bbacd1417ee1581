"""`swarm-rollout skew` for tests that send SQL, but no request."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from msgspec import structs

from pytest_swarm.analysis.audits.statements import SqlFinding
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.cli.release.check_config import CheckConfig
from pytest_swarm.cluster.conditions import OperationFailed
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, Result, evaluate
from pytest_swarm.release.skew.compose.backend import ComposeBackend
from pytest_swarm.release.skew.compose.deployment import ComposeConfig, deployed
from pytest_swarm.release.skew.compose.engine import Engine
from pytest_swarm.release.skew.compose.first_run import SuiteSql
from pytest_swarm.release.skew.compose.sql_check import SqlCheck
from pytest_swarm.release.verdict.known_problems import accept
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded


def another_stack(engine: Engine, compose: ComposeConfig) -> contextlib.AbstractContextManager[ComposeBackend]:
    """Start the old version quietly: the first stack has printed the same steps and notes."""
    return deployed(engine.for_another_stack(), compose, Progress(None), lambda *_: None)


def started_again(
    engine: Engine, compose: ComposeConfig, progress: Progress, stacks: contextlib.ExitStack
) -> ComposeBackend:
    """Replace the `stacks` by a new one. The tests may have dropped its tables, or emptied its list of migrations."""
    progress(step := "starting the old version again, because the tests have changed its database")
    stacks.close()
    with progress.durations.of(step):
        return stacks.enter_context(another_stack(engine, compose))


def check_sql(
    backend: ComposeBackend,
    sql: SuiteSql,
    config: CheckConfig,
    measure: MeasureConfig,
    progress: Progress,
    second_stack: Callable[[], contextlib.AbstractContextManager[ComposeBackend]],
) -> Result:
    check, failure, started = SqlCheck(backend, sql, progress), "", clock.now()
    try:
        check.run(second_stack)
    except (OperationFailed, DeadlineExceeded) as error:
        failure = str(error)
    audits = check.audits()  # before the restart, in which the old version may change the schema
    if audits.services and audits.statements and audits.statements.is_replayed and not failure:
        progress(step := "starting the old version on the new schema")
        with progress.durations.of(step):
            audits = structs.replace(audits, services=structs.replace(audits.services, restart=backend.restart_old()))
    has_pages = config.sources is not None and bool(config.sources.explore_seconds or config.sources.has_visits)
    observed = Observation(
        config.workload,
        balance((), (), split_into_phases(started, clock.now(), ()), 0, strict_versions=False),
        backend.operations,
        expected=None,
        findings=[SqlFinding.SQL_NO_VISIT()] * has_pages,
        address=backend.origin,
        audits=accept(audits, config.choices.accept),
    )
    return evaluate(observed, measure, ChangeOutcome(failure))
