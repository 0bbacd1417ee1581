"""`swarm-rollout skew`: checks a release for version skew on a plain Docker Engine."""

from __future__ import annotations

import contextlib
import dataclasses
import functools

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.stalls import migration_stalls
from pytest_swarm.cli.release.check_config import CheckConfig
from pytest_swarm.cli.release.first_problem import FirstProblem
from pytest_swarm.cli.release.from_ref import with_versions
from pytest_swarm.cli.release.skew_by_sql import another_stack, check_sql, started_again
from pytest_swarm.cli.reporting import FAILED, Reporter, exit_status
from pytest_swarm.cluster.conditions import OperationFailed
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, Result, evaluate
from pytest_swarm.release.skew.compose.backend import ComposeBackend
from pytest_swarm.release.skew.compose.deployment import ComposeConfig, deployed
from pytest_swarm.release.skew.compose.engine import Engine, connected
from pytest_swarm.release.skew.compose.first_run import first_run
from pytest_swarm.release.skew.compose.fresh_stack import fresh_stack
from pytest_swarm.release.skew.compose.migration_load import MigrationLoad, causes_of
from pytest_swarm.release.skew.compose.obstacles import StackRequest, chosen_stack, vet_ref
from pytest_swarm.release.skew.compose.sql_check import is_intact
from pytest_swarm.release.skew.core.check import Check, StartOver
from pytest_swarm.release.skew.core.control import Resources, Visit, establish
from pytest_swarm.release.skew.core.stages import Stages
from pytest_swarm.release.skew.replay.recording import NothingRecorded
from pytest_swarm.release.stack.stack import NotStarted
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.waiting import DeadlineExceeded


def skew(config: CheckConfig, reporter: Reporter) -> int:
    """Check the release, report, and return the exit status."""
    progress = reporter.session.progress
    # The verdict comes before the teardown.
    with progress.explaining_waits(), connected() as engine, contextlib.ExitStack() as resources:
        request = StackRequest(
            config.files,
            config.release,
            config.selection,
            config.through,
            config.workload.destination,
            run_in=config.run_in,
            needs_entrance=not (config.sources and config.sources.command) or bool(config.through),
        )
        files, release = resources.enter_context(chosen_stack(request, progress, reporter.console.notes))
        config = dataclasses.replace(config, files=files, release=release)
        vet = functools.partial(vet_ref, config.run_in, progress)
        with progress.durations.of("preparing the versions"):
            config = resources.enter_context(with_versions(config, engine.client, engine.environment, reporter, vet))
        measure = reporter.configure(f"{config.files[0].name}::skew")
        compose = ComposeConfig(
            config.files,
            config.release,
            config.workload,
            config.through,
            config.start_timeout,
            measure.results,
            seeds=config.seeds,
            run_in=config.run_in,
            needs_entrance=request.needs_entrance,
        )
        attempt = functools.partial(_attempt, engine, compose, config, reporter, measure)
        stacks, known = resources.enter_context(contextlib.ExitStack()), Resources()
        try:
            try:
                result = attempt(stacks, known)
            except StartOver as found:
                progress(f"starting again, to replay the requests of tests that pass only once: {len(found.tests)}")
                stacks.close()
                result = attempt(stacks, dataclasses.replace(known, not_repeating=found.tests))
        except (NotStarted, NothingRecorded) as error:
            return reporter.write(reporter.unproven(message_of(error, config.dialect)))
        return reporter.write(reporter.record(result, exit_status(result, if_invalid=FAILED)))


def _attempt(
    engine: Engine,
    compose: ComposeConfig,
    config: CheckConfig,
    reporter: Reporter,
    measure: MeasureConfig,
    stacks: contextlib.ExitStack,
    known: Resources,
) -> Result:
    """`stacks` removes what this starts."""
    console, progress = reporter.console, reporter.session.progress
    backend = stacks.enter_context(deployed(engine.for_another_stack(), compose, progress, console.notes))
    known = dataclasses.replace(known, fresh=lambda: stacks.enter_context(fresh_stack(engine, compose, progress)))
    assert config.sources is not None
    try:
        stages = Stages(backend)
        sent = first_run(backend, stages, config.sources, config.workload, progress, config.dialect)
        if isinstance(sent, Visit):
            return _check(backend, stages, sent, config, reporter, measure, known)
        if not is_intact(backend, sent):
            backend = started_again(engine, compose, progress, stacks)
        second_stack = functools.partial(another_stack, engine, dataclasses.replace(compose, results=None))
        return check_sql(backend, sent, config, measure, progress, second_stack)
    finally:
        console.notes(*map(str, backend.save_logs(measure.results)))


def _check(
    backend: ComposeBackend,
    stages: Stages,
    visit: Visit,
    config: CheckConfig,
    reporter: Reporter,
    measure: MeasureConfig,
    known: Resources,
) -> Result:
    progress, failure = reporter.session.progress, ""
    control = establish(stages, visit, config.workload, None, config.choices, progress, known)
    check, load = (
        Check(stages, control, config.choices, progress),
        MigrationLoad(control.send_load, control.workload.routes),
    )
    backend.during_migration = load.running
    check.on_failure = FirstProblem(reporter.console, measure.budget, config.exits_first)
    try:
        check.run()
    except (OperationFailed, DeadlineExceeded) as error:
        failure = str(error)
    audits = check.audits()
    ledger = load.ledger(backend.operations, audits.acceptance)
    of_stack, latencies = backend.audits(), load.latencies()
    if of_stack.schema:
        of_stack = of_stack.merged(Audits(schema=of_stack.schema.with_requests(latencies)))
    event = "the migration ran" if backend.operations else "the new version started"
    observed = Observation(
        config.workload,
        ledger,
        backend.operations,
        expected=None,
        findings=list(migration_stalls(latencies, of_stack.metrics(), event)),
        causes=causes_of(ledger, audits.replay.causes() if audits.replay else {}),
        address=backend.origin,
        audits=of_stack,
    )
    return evaluate(observed, measure, ChangeOutcome(failure, audits=audits))
