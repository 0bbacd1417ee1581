"""`swarm-rollout check`: measures one release of a stack."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
from collections.abc import Iterator

from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded
from pytest_swarm.checks.release.schedules.side_by_side.entry import prepare_check
from pytest_swarm.checks.release.stages.stages import Stages
from pytest_swarm.checks.release.stages.swarm.backend import SwarmBackend
from pytest_swarm.checks.shutdown.after_loads import ShutdownAfterLoads, StopTarget
from pytest_swarm.checks.shutdown.check import add_audit
from pytest_swarm.cli.release.check_config import CheckConfig
from pytest_swarm.cli.release.deployment import DeployedStack, Deploying
from pytest_swarm.cli.reporting import FAILED, PASSED, Reporter, exit_status
from pytest_swarm.load.generator import InvalidRun, LoadFailed, Overloaded
from pytest_swarm.measure.result import Result
from pytest_swarm.measure.result_files import save_files
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.host.entry_point import INTERRUPTED
from pytest_swarm.stack.release import take_steps
from pytest_swarm.stack.release_change import ReleaseChange


def check(deploying: Deploying, config: CheckConfig, reporter: Reporter) -> int:
    """Apply the release under load, report, and return the exit status."""
    # Print the verdict before the slow teardown, and the reports after it: they mention the cluster if it was kept.
    with deploying as deployment:
        try:
            status = _measure(deployment, config, reporter)
        except KeyboardInterrupt:
            if deployment.so_far is None:
                raise
            change = deployment.so_far.change.as_interrupted()
            status = reporter.record(dataclasses.replace(deployment.so_far, change=change), INTERRUPTED)
    return reporter.write(status or (PASSED if deployment.is_restored else FAILED))


def _measure(deployment: DeployedStack, config: CheckConfig, reporter: Reporter) -> int:
    dialect = reporter.session.dialect
    try:
        with _change(deployment, config) as change:
            result = deployment.measure(change)
    except (NothingRecorded, Overloaded) as error:
        return reporter.unproven(message_of(error, dialect))
    except (InvalidRun, LoadFailed) as error:
        return reporter.invalid("\n".join([message_of(error, dialect), *getattr(error, "__notes__", ())]))
    result = _test_shutdown(result, deployment, reporter)
    reporter.console.notes(deployment.hint)
    return reporter.record(result, exit_status(result, if_invalid=FAILED))


def _test_shutdown(result: Result, deployment: DeployedStack, reporter: Reporter) -> Result:
    options = reporter.session.options
    audit = ShutdownAfterLoads(deployment.release.swarm, is_turned_off=options.no_shutdown_check).audit_of(
        result,
        deployment.service,
        deployment.through or deployment.service,
        target=StopTarget.TASK_OR_COPY if options.keep == "never" else StopTarget.COPY,
        obstacle="the release failed" if result.change.failure else "",
    )
    return save_files(add_audit(result, audit))


@contextlib.contextmanager
def _change(deployment: DeployedStack, config: CheckConfig) -> Iterator[ReleaseChange]:
    """Record a visit, if the configuration has a source for one, and make it the deployment's load."""
    release = deployment.release
    sources = deployment.sources
    if sources is None:
        yield ReleaseChange(functools.partial(take_steps, release, config.hold, rollback=config.choices.rollback))
        return
    workload = deployment.workload
    progress = release.swarm.progress
    with contextlib.closing(Stages(SwarmBackend(release, deployment.through, workload, config.hold))) as stages:
        skew, control = prepare_check(stages, sources, workload, config.given_rate, config.choices, progress)
        deployment.workload = control.workload
        yield ReleaseChange(skew.run, skew.outcome)
