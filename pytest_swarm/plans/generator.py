"""Draws a plan from a seed. Pure."""

from __future__ import annotations

import dataclasses
import hashlib
from collections.abc import Collection, Mapping
from typing import TypeVar

from pytest_swarm.plans.plan import (
    MAX_STEPS,
    Moment,
    PlannedPolicy,
    PlannedStep,
    StepKind,
    StepTarget,
    UpdatePlan,
    VersionKind,
)

_Choice = TypeVar("_Choice")

_VERSIONS = dict.fromkeys(VersionKind, 2) | {VersionKind.HEALTHY: 5, VersionKind.LATE: 1, VersionKind.MISSING: 1}
# A restart is drawn apart from the others, because a further kind here would change the plan of every seed.
_KINDS = {kind: 1 for kind in StepKind if kind is not StepKind.RESTART} | {
    StepKind.LABEL: 2,
    StepKind.SCALE: 4,
    StepKind.UPDATE: 3,
    StepKind.ROLLBACK: 2,
    StepKind.DRAIN: 2,
    StepKind.KILL: 4,
    StepKind.ISOLATE: 2,
}
_MOMENTS: Mapping[Moment, int] = {"submitted": 2, "starting": 4, "between-batches": 1, "monitoring": 2}
_RARELY = {True: 1, False: 9}
_MAX_REPLICAS = 5
_PAUSES = (0, 0, 0.3, 1, 2, 4, 10)


class _Draws:
    """The choices of one seed. Those of `random` may differ between versions of Python."""

    def __init__(self, seed: int | str) -> None:
        self._seed = seed
        self._count = 0

    def one_of(self, *choices: _Choice) -> _Choice:
        self._count += 1
        digest = hashlib.sha256(f"{self._seed} {self._count}".encode()).digest()
        return choices[int.from_bytes(digest) % len(choices)]

    def weighted(self, weights: Mapping[_Choice, int]) -> _Choice:
        return self.one_of(*(choice for choice, weight in weights.items() for _ in range(weight)))


def draw_plan(seed: int, kinds: Collection[StepKind] = tuple(StepKind), *, min_steps: int = 0) -> UpdatePlan:
    """Return the plan of a seed, whose steps are of these kinds."""
    draws = _Draws(seed)
    replicas = draws.one_of(None, *range(1, _MAX_REPLICAS + 1))
    weights = {kind: weight for kind, weight in _KINDS.items() if kind in kinds}
    if replicas is None and len(weights) > 1:
        weights.pop(StepKind.SCALE, None)
    step_count = draws.one_of(*range(min_steps, MAX_STEPS + 1))
    return UpdatePlan(
        version=draws.weighted(_VERSIONS),
        replicas=replicas,
        update=_policy(draws),
        # The API refuses to roll back a rollback.
        rollback=dataclasses.replace(_policy(draws), failure_action=draws.one_of("pause", "continue")),
        has_volume=draws.weighted(_RARELY),
        one_per_node=replicas is not None and draws.weighted(_RARELY),
        moment=draws.weighted(_MOMENTS),
        steps=tuple(_step(draws, draws.weighted(weights)) for _ in range(step_count)),
    )


def draw_disturbances(seed: int, kinds: Collection[StepKind]) -> UpdatePlan:
    """Return only the moment and the steps of a seed, for a service that has its own policy and versions."""
    draws = _Draws(f"{seed} restart")
    moment = draws.weighted(_MOMENTS)
    steps: tuple[PlannedStep, ...] = ()
    if any(kind is not StepKind.RESTART for kind in kinds):
        plan = draw_plan(seed, kinds, min_steps=1)
        moment, steps = plan.moment, plan.steps
    if StepKind.RESTART in kinds:
        # As the last step, it delays none of the others.
        target = draws.one_of(StepTarget.NEWEST_TASK, StepTarget.OLDEST_TASK)
        steps += (PlannedStep(StepKind.RESTART, after=draws.one_of(*_PAUSES), target=target),)
    return UpdatePlan(moment=moment, steps=steps)


def _policy(draws: _Draws) -> PlannedPolicy:
    return PlannedPolicy(
        order=draws.one_of("stop-first", "start-first"),
        parallelism=draws.one_of(0, 1, 1, 2, 3),
        delay=draws.one_of(0, 0, 2, 8),
        monitor=draws.one_of(1, 5, 8, 20),
        failure_action=draws.one_of("pause", "continue", "rollback", "rollback"),
        max_failure_ratio=draws.one_of(0, 0, 0, 0.3, 0.5, 1),
    )


def _step(draws: _Draws, kind: StepKind) -> PlannedStep:
    step = PlannedStep(kind, after=draws.one_of(*_PAUSES))
    if kind is StepKind.SCALE:
        return dataclasses.replace(step, replicas=draws.one_of(*range(_MAX_REPLICAS + 1)))
    if kind is StepKind.UPDATE:
        return dataclasses.replace(step, version=draws.weighted(_VERSIONS))
    if kind is StepKind.POLICY:
        return dataclasses.replace(step, policy=_policy(draws))
    if kind in (StepKind.LABEL, StepKind.REDEPLOY, StepKind.FORCE, StepKind.ROLLBACK):
        return step
    return dataclasses.replace(step, seconds=draws.one_of(1, 3, 8, 20, 45), target=draws.one_of(*StepTarget))
