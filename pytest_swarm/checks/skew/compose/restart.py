"""Starts the old version once more after the migration, as a crash or a rollback would. It needs no entrance."""

from __future__ import annotations

from pytest_swarm.analysis.audits.release.services import Restart
from pytest_swarm.checks.skew.compose.stack import ComposeStack
from pytest_swarm.checks.skew.compose.startup import is_placeholder, wait_until_started


def restart_old(stack: ComposeStack, service: str) -> Restart:
    """Raises OperationFailed."""
    running = stack.live.get(service)
    template = stack.project.old[service]
    if running is None or running.exit_code() is not None or is_placeholder(running) or running.is_failing():
        return Restart(service, untested=f"{service} does not run the application")

    def attempt() -> Restart:
        task = template.launch(volumes=stack.volumes[template], links={})
        has_started = wait_until_started(stack, task)
        failure = task.explain_exit(stack.project.confidential) if task.exit_code() else ""
        task.remove()
        return Restart(service, failure, untested="" if has_started else f"{service} did not finish starting")

    if not (first := attempt()).failure:
        return first
    stack.stop([service])  # the running task may only have held a lock
    return attempt()
