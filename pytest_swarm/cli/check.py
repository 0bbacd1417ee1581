"""`swarm-rollout check`: measures one release of a stack."""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Iterator

from pytest_swarm.analysis.findings import Code, FindingKind, Severity
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.audits.release import ReleaseCode
from pytest_swarm.audits.schema import SchemaFinding
from pytest_swarm.audits.services import ServicesFinding
from pytest_swarm.cli.check_config import CheckConfig
from pytest_swarm.cli.check_headline import headline
from pytest_swarm.cli.deployment import Deploying, Deployment
from pytest_swarm.cli.reporting import FAILED, PASSED, UNPROVEN, Reporter, exit_status
from pytest_swarm.load.generator import InvalidRun, LoadFailed, Overloaded
from pytest_swarm.load.node_targets import resolve_url
from pytest_swarm.load.proxy_route import wait_for_route
from pytest_swarm.measure.release_change import ReleaseChange, ReleaseSteps
from pytest_swarm.measure.release_scope import scope_line
from pytest_swarm.measure.result import Result, Status
from pytest_swarm.measure.saved_logs import LogsFinding
from pytest_swarm.replay.recording import NothingRecorded
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.skew.check import Check
from pytest_swarm.skew.control import establish, record
from pytest_swarm.skew.stages import Stages
from pytest_swarm.skew.swarm_backend import SwarmBackend


def check(deploying: Deploying, config: CheckConfig, reporter: Reporter) -> int:
    """Apply the release under load, report, and return the exit status."""
    # Print the verdict before the slow teardown, and the reports after it: they mention the cluster if it was kept.
    with deploying as deployment:
        status = _measure(deployment, config, reporter)
    status = reporter.write(status or (PASSED if deployment.is_restored else FAILED))
    reporter.console.notes(deployment.hint)
    return status


def _measure(deployment: Deployment, config: CheckConfig, reporter: Reporter) -> int:
    console, service, began = reporter.console, deployment.service, time.time()
    try:
        with _change(deployment, config) as change:
            result = deployment.measure(change)
    except (NothingRecorded, Overloaded) as error:
        reporter.session.any_failed = True
        console.result([f"unproven: {message_of(error, config.dialect)}; nothing was updated"])
        return UNPROVEN
    except (InvalidRun, LoadFailed) as error:
        reporter.session.any_failed = True
        console.result([message_of(error, config.dialect), *getattr(error, "__notes__", ())])
        return FAILED
    console.notes(service.kept_connections(began), *warnings_of(result, config))
    lines = verdict_lines(result, config, service.cluster.engine.title_on(service.cluster.docker_version))
    status = reporter.record(result, exit_status(result, if_invalid=FAILED), lines)
    console.result(lines)
    if status == PASSED:
        console.notes(resolution_line(result.ledger))
    return status


@contextlib.contextmanager
def _change(deployment: Deployment, config: CheckConfig) -> Iterator[ReleaseChange]:
    """Record a visit, if the configuration has a source for one, and make it the deployment's load."""
    steps = ReleaseSteps(deployment.release, config.hold)
    if config.sources is None:
        yield ReleaseChange(steps, functools.partial(steps.take_all, rollback=config.rollback))
        return
    swarm, workload, entrance = deployment.swarm, deployment.workload, deployment.through or deployment.service
    wait_for_route(swarm, deployment.service, entrance, workload)
    backend = SwarmBackend(steps, entrance, resolve_url(swarm, entrance, workload))
    with contextlib.closing(Stages(backend)) as stages:
        visit = record(stages, config.sources, workload, swarm.progress)
        control = establish(stages, visit, workload, config.given_rate, config.choices, swarm.progress)
        deployment.workload, skew = control.workload, Check(stages, control, config.choices, swarm.progress)
        yield ReleaseChange(steps, skew.run, skew.audits)


def verdict_lines(result: Result, config: CheckConfig, engine: str) -> list[str]:
    """Return the headline, followed by the broken limits, the causes, the changes for clients and the scope."""
    if result.status is Status.INVALID:
        return [result.explain(config.dialect)]
    failure = result.change.failure
    lines = [headline(result, config.dialect, engine), *filter(None, [failure])]
    lines += [str(limit) for limit in result.broken if limit.key != "lost"]
    # The losses of an unproven run have causes that a real update would not have, unless only a migration is missing.
    doubts = [each.kind for each in result.findings if each.severity is Severity.UNPROVEN]
    if failure or (result.broken and all(isinstance(kind, ReleaseCode) for kind in doubts)):
        lines += map(str, result.causes)
    # A replay states its own scope.
    scope = [] if result.audits.replay else [scope_line(result.ledger, result.settings)]
    return [*lines, *result.audits.lines(config.dialect), *result.ledger.change_lines(), *scope]


def warnings_of(result: Result, config: CheckConfig) -> list[str]:
    shown: list[FindingKind] = [ReleaseCode.OLD_IMAGE_KEPT, *SchemaFinding, *ServicesFinding, *LogsFinding]
    if result.change.failure or result.messages(Severity.UNPROVEN):  # otherwise, the headline has the caveats
        shown += [Code.RATE_LOWERED, Code.STALLED_DURING_MIGRATION]
    return [each.message.render(config.dialect) for each in result.findings if each.kind in shown]
