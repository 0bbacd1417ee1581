"""`swarm-rollout skew`: checks a release for version skew on a plain Docker Engine."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable

from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.statements import SqlFinding
from pytest_swarm.analysis.causes.stalls import migration_stalls
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded
from pytest_swarm.checks.release.schedules.side_by_side.control import Resources, Visit
from pytest_swarm.checks.release.schedules.side_by_side.entry import prepare_check
from pytest_swarm.checks.release.schedules.side_by_side.explainers.known_problems import accept
from pytest_swarm.checks.release.schedules.side_by_side.migration_load import MigrationLoad, causes_of
from pytest_swarm.checks.release.schedules.side_by_side.steps import StartOver
from pytest_swarm.checks.release.stages.compose.backend import ComposeBackend
from pytest_swarm.checks.release.stages.compose.chosen_stack import chosen_stack
from pytest_swarm.checks.release.stages.compose.deployment import ComposeConfig, another_stack, deployed
from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine, connected
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.checks.statements.first_run import SuiteSql, first_run
from pytest_swarm.checks.statements.sql_check import SqlCheck, is_intact
from pytest_swarm.cli.release.check_config import SkewConfig
from pytest_swarm.cli.release.first_problem import FirstProblem
from pytest_swarm.cli.release.old_tests import with_old_tests
from pytest_swarm.cli.reporting import FAILED, Reporter, exit_status
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.measure.measurement import result_of
from pytest_swarm.measure.recording_file import save_result
from pytest_swarm.measure.result import ChangeOutcome, Observation, Result
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.errors import ExpectedError, message_of
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.stack import NotStarted


def skew(config: SkewConfig, reporter: Reporter) -> int:
    """Check the release, report, and return the exit status."""
    progress = reporter.session.progress
    # The verdict comes before the teardown.
    with progress.explaining_waits(), connected() as engine, contextlib.ExitStack() as resources:
        stack, checkout = resources.enter_context(chosen_stack(engine, config.stack, progress, reporter.console.notes))
        reporter.names = stack.release.names
        config = dataclasses.replace(config, stack=stack, sources=with_old_tests(config.sources, checkout))
        try:
            result = _SkewRun(engine, config, reporter, resources.enter_context(contextlib.ExitStack())).result()
        except (NotStarted, NothingRecorded) as error:
            return reporter.write(reporter.unproven(message_of(error, reporter.session.dialect)))
        result = dataclasses.replace(result, findings=(*result.findings, *save_result(result)))
        return reporter.write(reporter.record(result, exit_status(result, if_invalid=FAILED)))


class _SkewRun:
    """Judges the release by the tests' requests, or else by their SQL. `stacks` removes what this starts."""

    def __init__(
        self, engine: ComposeEngine, config: SkewConfig, reporter: Reporter, stacks: contextlib.ExitStack
    ) -> None:
        self._engine = engine
        self._config = config
        self._reporter = reporter
        self._stacks = stacks
        self._progress = reporter.session.progress
        self._measure = reporter.configure(f"{config.stack.files[0].name}::skew")
        self._checks = reporter.checks_for(config.stack.workload)

    def result(self) -> Result:
        known = Resources(fresh=self._fresh_stack)
        try:
            return self._attempt(known)
        except StartOver as found:
            self._progress(f"starting again, to replay the requests of tests that pass only once: {len(found.tests)}")
            self._stacks.close()
            return self._attempt(dataclasses.replace(known, not_repeating=found.tests))

    def _attempt(self, known: Resources) -> Result:
        progress = self._progress
        notes = self._reporter.console.notes
        stack = dataclasses.replace(self._config.stack, results=self._measure.results)
        backend = self._stacks.enter_context(deployed(self._engine.for_another_stack(), stack, progress, notes))
        try:
            stages = Stages(backend)
            dialect = self._reporter.session.dialect
            sent = first_run(backend, stages, self._config.sources, stack.workload, progress, dialect)
            if isinstance(sent, Visit):
                return self._by_requests(backend, stages, sent, known)
            if not is_intact(backend, sent):  # they may have dropped its tables, or emptied its list of migrations
                progress(step := "starting the old version again, because the tests have changed its database")
                self._stacks.close()
                backend = self._start_another(step, stack)
            return self._by_sql(backend, sent)
        finally:
            notes(*map(str, backend.save_logs(self._measure.results)))

    def _start_another(self, step: str, stack: ComposeConfig) -> ComposeBackend:
        with self._progress.durations.of(step):
            return self._stacks.enter_context(another_stack(self._engine, stack))

    def _fresh_stack(self) -> Stages:
        """An old version with its own data shows whether a failure needs the release. Raises CopyFailed."""
        self._progress(step := "starting a fresh old version, to confirm a failure")
        errors: tuple[type[Exception], ...] = (ExpectedError, *engine_errors())
        try:
            backend = self._start_another(step, self._config.stack)
        except errors as error:
            raise CopyFailed(one_line(error)) from None
        return Stages(backend)

    def _by_requests(self, backend: ComposeBackend, stages: Stages, visit: Visit, known: Resources) -> Result:
        config = self._config
        workload = config.stack.workload
        check, control = prepare_check(stages, visit, workload, None, config.choices, self._progress, known)
        load = MigrationLoad(control.send_load, control.workload.routes)
        backend.during_migration = load.running
        check.on_failure = FirstProblem(self._reporter.console, self._measure.budget, config.exits_first)
        failure = _failure_of(check.run)
        outcome = dataclasses.replace(check.outcome(), failure=failure)
        audits = outcome.audits
        ledger = load.ledger(backend.operations, audits.acceptance)
        of_stack = backend.audits()
        latencies = load.latencies()
        if of_stack.schema:
            of_stack = of_stack.merged(Audits(schema=of_stack.schema.with_requests(latencies)))
        event = "the migration ran" if backend.operations else "the new version started"
        observed = Observation(
            workload,
            ledger,
            backend.operations,
            expected=None,
            findings=list(migration_stalls(latencies, of_stack.metrics(), event)),
            causes=causes_of(ledger, audits.replay.causes() if audits.replay else {}),
            address=backend.origin,
            audits=of_stack,
        )
        return result_of(observed, self._measure, outcome, self._checks)

    def _by_sql(self, backend: ComposeBackend, sql: SuiteSql) -> Result:
        config = self._config
        check = SqlCheck(backend, sql, self._progress)
        started = clock.now()
        failure = _failure_of(lambda: check.run(lambda: another_stack(self._engine, config.stack)))
        audits = check.audits()  # before the restart, in which the old version may change the schema
        if audits.services and audits.statements and audits.statements.is_replayed and not failure:
            audits = structs.replace(audits, services=structs.replace(audits.services, restart=check.restart_old()))
        observed = Observation(
            config.stack.workload,
            balance((), (), split_into_phases(started, clock.now(), ()), 0, strict_versions=False),
            backend.operations,
            expected=None,
            findings=[SqlFinding.SQL_NO_VISIT()] if config.sources.explore_seconds or config.sources.has_visits else [],
            address=backend.origin,
            audits=accept(audits, config.choices.accept),
        )
        return result_of(observed, self._measure, ChangeOutcome(failure), self._checks)


def _failure_of(release: Callable[[], None]) -> str:
    try:
        release()
    except (OperationFailed, DeadlineExceeded) as error:
        return str(error)
    return ""
