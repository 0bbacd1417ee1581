"""Infers which task has taken a job from a table, from the tasks that could run at that time. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Collection, Iterable, Sequence

from pytest_swarm.checks.release.observers.jobs.ledger import StackTask


@dataclasses.dataclass
class Pause:
    """A time in which the test has paused the stack's own tasks of some services."""

    services: Collection[str]
    began: float
    ended: float = math.inf


def worker_at(moment: float, service: str, tasks: Iterable[StackTask], pauses: Sequence[Pause]) -> StackTask | None:
    """Return the only task of the service that could run then, or else what all of those have in common."""
    is_paused = any(service in pause.services and pause.began <= moment <= pause.ended for pause in pauses)
    running = [task for task in tasks if task.service == service and task.started <= moment <= task.ended]
    able = [task for task in running if task.is_copy or not is_paused]
    if len(able) <= 1:
        return able[0] if able else None
    versions = {task.version for task in able}
    # The test kills its copies, so a job that may be a copy's cannot be overdue after that.
    copies = [task for task in able if task.is_copy]
    return StackTask(
        id="+".join(task.id for task in able),
        service=service,
        version=versions.pop() if len(versions) == 1 else "",
        is_copy=bool(copies),
        ended=max(task.ended for task in copies or able),
    )
