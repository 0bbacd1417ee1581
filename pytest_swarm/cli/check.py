"""`swarm-rollout check`: measures one release of a stack."""

from __future__ import annotations

import time

from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.audits.release import ReleaseCode
from pytest_swarm.cli.check_config import CheckConfig
from pytest_swarm.cli.check_headline import headline
from pytest_swarm.cli.deployment import Deploying, Deployment
from pytest_swarm.cli.reporting import FAILED, PASSED, Reporter, exit_status
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.measure.release_change import ReleaseChange
from pytest_swarm.measure.release_scope import scope_line
from pytest_swarm.measure.result import Result, Status
from pytest_swarm.runtime.errors import message_of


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
    change = ReleaseChange(deployment.release, config.hold, config.rollback)
    try:
        result = deployment.measure(change)
    except (InvalidRun, LoadFailed) as error:
        reporter.session.any_failed = True
        console.result([message_of(error, config.dialect), *getattr(error, "__notes__", ())])
        return FAILED
    console.notes(service.kept_connections(began), *_warnings(result, config))
    lines = verdict_lines(result, config, service.cluster.engine.title)
    status = reporter.record(result, exit_status(result, if_invalid=FAILED), lines)
    console.result(lines)
    if status == PASSED:
        console.notes(resolution_line(result.ledger))
    return status


def verdict_lines(result: Result, config: CheckConfig, engine: str) -> list[str]:
    """Return the headline, followed by the broken limits, the causes, the changes for clients and the scope."""
    if result.status is Status.INVALID:
        return [result.explain(config.dialect)]
    failure = result.change.failure
    lines = [headline(result, config.dialect, engine), *filter(None, [failure])]
    lines += [str(limit) for limit in result.broken if limit.key != "lost"]
    # The losses of an unproven run have causes that a real update would not have.
    if failure or (result.broken and not result.messages(Severity.UNPROVEN)):
        lines += map(str, result.causes)
    scope = scope_line(result.ledger, result.settings, has_more=result.audits.replay is not None)
    return [*lines, *result.audits.lines(config.dialect), *result.ledger.change_lines(), scope]


def _warnings(result: Result, config: CheckConfig) -> list[str]:
    return [each.message.render(config.dialect) for each in result.findings if each.kind is ReleaseCode.OLD_IMAGE_KEPT]
