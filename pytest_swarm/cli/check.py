"""`swarm-rollout check`: measures one rolling update of a service."""

from __future__ import annotations

import time

from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.cli.check_config import CheckConfig
from pytest_swarm.cli.deployment import Deploying, Deployment
from pytest_swarm.cli.reporting import FAILED, PASSED, Reporter, exit_status
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.measure.result import Result, Status
from pytest_swarm.measure.rolling_update import RollingUpdate
from pytest_swarm.runtime.errors import message_of


def check(deploying: Deploying, config: CheckConfig, reporter: Reporter) -> int:
    """Update the service under load, report, and return the exit status."""
    # Print the verdict before the slow teardown, and the reports after it: they mention the cluster if it was kept.
    with deploying as deployment:
        status = _measure(deployment, config, reporter)
    status = reporter.write(status or (PASSED if deployment.is_restored else FAILED))
    reporter.console.notes(deployment.hint)
    return status


def _measure(deployment: Deployment, config: CheckConfig, reporter: Reporter) -> int:
    console, service, began = reporter.console, deployment.service, time.time()
    update = RollingUpdate(deployment.new_image, config.hold, deployment.old_image if config.rollback else "")
    try:
        result = deployment.measure(update)
    except (InvalidRun, LoadFailed) as error:
        reporter.session.any_failed = True
        console.result([message_of(error, config.dialect), *getattr(error, "__notes__", ())])
        return FAILED
    console.notes(service.kept_connections(began))
    lines = verdict_lines(result, config, service.cluster.engine.title, deployment.old_image)
    status = reporter.record(result, exit_status(result, if_invalid=FAILED), lines)
    console.result(lines)
    if status == PASSED:
        console.notes(resolution_line(result.ledger))
    return status


def verdict_lines(result: Result, config: CheckConfig, engine: str, old_image: str) -> list[str]:
    """Return the headline, followed by the broken limits, the causes and the changes for clients."""
    if result.status is Status.INVALID:
        return [result.explain(config.dialect)]
    failure = result.change.failure
    lines = [_headline(result, config, engine, old_image), *filter(None, [failure])]
    lines += [str(limit) for limit in result.broken if limit.key != "lost"]
    # The losses of an unproven run have causes that a real update would not have.
    if failure or (result.broken and not result.messages(Severity.UNPROVEN)):
        lines += map(str, result.causes)
    return [*lines, *result.audits.lines(config.dialect), *result.ledger.change_lines()]


def _headline(result: Result, config: CheckConfig, engine: str, old_image: str) -> str:
    ledger, has_failed = result.ledger, bool(result.change.failure)
    updates = [each for each in result.operations if not each.is_fault]
    so_far = f"{ledger.lost} of {ledger.sent} lost so far"
    if has_failed and len(updates) < 2:
        seconds = ledger.operations_seconds
        return f"the update of {config.service} to {config.image} by {engine} failed after {seconds:.1f} s: {so_far}"
    text = f"{config.service} was updated to {config.image} by {engine} in {updates[0].seconds:.1f} s"
    if has_failed:
        return f"{text}, and the rollback to {old_image} failed after {updates[1].seconds:.1f} s: {so_far}"
    if len(updates) > 1:
        text += f" and rolled back to {old_image} in {updates[1].seconds:.1f} s"
    return f"{text}: {result.verdict(config.dialect)}"
