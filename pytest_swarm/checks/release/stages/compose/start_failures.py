"""Reads the evidence of a failed start from a container."""

from __future__ import annotations

import contextlib

from pytest_swarm.checks.release.stages.compose.containers import Task
from pytest_swarm.checks.release.stages.compose.project import ComposeProject
from pytest_swarm.stack.database.container_access import read_errors
from pytest_swarm.stack.start_failures import explain, runs_installer


def is_installing(task: Task) -> bool:
    """Whether a package installer is running in the container. It may retry for minutes without logging anything."""
    with contextlib.suppress(*read_errors()):  # it may have exited
        rows = task.template.engine.client.api.top(task.name)["Processes"] or ()
        return any(runs_installer(row[-1]) for row in rows)
    return False


def explanations(project: ComposeProject, task: Task) -> list[str]:
    lines = [" ".join(task.template.details["Config"]["Cmd"] or ())]
    with contextlib.suppress(*read_errors()):
        lines += [line.text for line in task.log(0.0, ())]
    body = project.before.model["services"].get(task.template.service, {})
    return list(explain(task.template.service, body, "\n".join(lines), still_installs=is_installing(task)))
