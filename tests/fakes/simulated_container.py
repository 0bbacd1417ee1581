"""A simulated container, whose behaviour depends on its image."""

import math
from dataclasses import dataclass
from random import Random

from orchestrator.model.task import Task, TaskState, TaskStatus

BAD_IMAGE = "bad"
"""Every task with this image is rejected."""
CRASHING_IMAGE = "crashing"
"""Every task with this image fails soon after it starts."""
ENDING_IMAGE = "ending"
"""Containers with this image run to completion: `ending:1`, `ending:2`."""


@dataclass(frozen=True, slots=True)
class Behaviour:
    """How all containers of an image behave. Times are seconds."""

    boot_seconds: float
    """From its start until it is ready, or until its healthcheck has failed; infinite if it never listens."""
    is_healthy: bool = True
    lifetime: float = math.inf
    """From when it is ready until it crashes."""
    exists: bool = True


@dataclass(slots=True)
class Container:
    """The engine's state of a task."""

    task: Task
    state: TaskState = TaskState.READY
    ends_at: float = math.inf
    """The time at which the container exits or becomes unhealthy by itself."""
    ending: TaskStatus | None = None
    """The status at `ends_at`; None until it has been chosen."""
    started_at: float = math.inf
    ready_at: float = math.inf
    failed_at: float = math.inf
    """When it crashed or became unhealthy, for another reason than its node."""
    exited_at: float = math.inf

    @property
    def runs(self) -> bool:
        return self.state is TaskState.RUNNING

    def exit(self, state: TaskState, now: float) -> None:
        self.state = state
        self.exited_at = min(self.exited_at, now)

    def decide_ending(self, random: Random, failure: float, now: float) -> None:
        """Choose when and how the container exits by itself. `failure` is the probability that it fails."""
        self.ending = TaskStatus(TaskState.FAILED, "failed")
        lifetime = math.inf
        if self.task.spec.container.image == CRASHING_IMAGE:
            lifetime = random.uniform(0.1, 3.0)
        elif random.random() < failure:
            self.ending = TaskStatus(TaskState.FAILED, "failed", is_running_unhealthy=random.random() < 0.5)
            lifetime = random.uniform(0.1, 60.0)
        elif self.task.job_iteration is not None or self.task.spec.container.image.startswith(ENDING_IMAGE):
            self.ending = TaskStatus(TaskState.COMPLETE, "finished")
            lifetime = random.uniform(0.1, 20.0)
        self.ends_at = now + lifetime
