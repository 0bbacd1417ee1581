"""A fault that a service may have had, and the test of whether it fits a lost request. Pure."""

from __future__ import annotations

import dataclasses
import enum
import math
from collections.abc import Callable, Sequence

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.circumstances import Loss
from pytest_swarm.analysis.causes.symptoms import Symptom
from pytest_swarm.analysis.task_lifetimes import TaskLifetime

Condition = Callable[[Loss], bool]


class Basis(enum.IntEnum):
    """What shows a fault. Of the candidates that fit a loss, only those with the strongest basis compete for it."""

    TIMING = enum.auto()
    PATTERN = enum.auto()
    """Which versions failed, and when."""
    OBSERVATION = enum.auto()
    """The kernel or the orchestrator showed a state in which requests must fail."""
    EXPERIMENT = enum.auto()


@dataclasses.dataclass(frozen=True)
class Candidate:
    cause: Cause
    symptoms: Symptom
    since: float = -math.inf
    until: float = math.inf
    task: TaskLifetime | None = None
    """If it is set, a request that is known to have gone to another task, or that another logged, does not fit."""
    basis: Basis = Basis.TIMING
    refuted_by: Sequence[Condition] = ()
    doubted_by: Sequence[Condition] = ()
    """Among explanations with equally many faults, the one with the fewest doubts wins."""
    unproven_by: Sequence[Condition] = ()
    """Such a loss can belong to the fault, but is no reason to report it."""

    def overlaps(self, loss: Loss) -> bool:
        return self.since <= loss.ended and loss.began <= self.until

    def fits(self, loss: Loss, symptoms: Symptom) -> bool:
        if not (self.overlaps(loss) and symptoms & self.symptoms):
            return False
        if self.task and loss.known_tasks and self.task not in loss.known_tasks:
            return False
        if self.task and loss.logging_tasks and self.task.task not in loss.logging_tasks:
            return False
        if self._is_a_guess(loss, symptoms) and loss.follows_a_node_fault:
            return False  # a wrong route between two nodes produces any timing and any pattern
        return not any_holds(self.refuted_by, loss)

    def _is_a_guess(self, loss: Loss, symptoms: Symptom) -> bool:
        is_at_its_task = bool(self.task and loss.known_tasks)
        return self.basis < Basis.OBSERVATION and not is_at_its_task and symptoms != Symptom.REJECTION


def is_of_a_version(loss: Loss) -> bool:
    """Whether version skew explains the loss. A crash or a missing file is then only a further effect of that."""
    return bool(loss.skew_cause and loss.skew_cause.skew)


def any_holds(conditions: Sequence[Condition], loss: Loss) -> bool:
    # This runs for every loss at every service, and a generator costs more than most conditions.
    for holds in conditions:  # noqa: SIM110
        if holds(loss):
            return True
    return False
