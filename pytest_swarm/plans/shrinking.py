"""Reduces a failing plan to its fewest steps and plainest settings. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from pytest_swarm.plans.plan import PlannedPolicy, PlannedStep, UpdatePlan

_Part = TypeVar("_Part", UpdatePlan, PlannedPolicy, PlannedStep)


def shrink(plan: UpdatePlan, still_fails: Callable[[UpdatePlan], bool]) -> UpdatePlan:
    """Return a plan that fails, and fails no longer after any single simplification."""
    tried = {plan}
    while True:
        for candidate in simplifications(plan):
            if candidate in tried:
                continue
            tried.add(candidate)
            if still_fails(candidate):
                plan = candidate
                break
        else:
            return plan


def simplifications(plan: UpdatePlan) -> Iterator[UpdatePlan]:
    """Yield the plans with fewer steps, then those with a plainer step, and then those with a plainer setting."""
    steps = plan.steps
    if len(steps) > 2:  # one step often suffices, and each attempt on a real cluster takes a minute
        yield from (dataclasses.replace(plan, steps=(step,)) for step in steps)
    for number in range(len(steps)):
        yield dataclasses.replace(plan, steps=(*steps[:number], *steps[number + 1 :]))
    for number, step in enumerate(steps):
        for plainer in _plainer(step):
            yield dataclasses.replace(plan, steps=(*steps[:number], plainer, *steps[number + 1 :]))
    yield from _plainer(plan)


def _plainer(part: _Part) -> Iterator[_Part]:
    for field in dataclasses.fields(part):
        for value in _plainer_values(getattr(part, field.name), field.default):
            yield dataclasses.replace(part, **{field.name: value})


def _plainer_values(value: object, default: object) -> Iterator[Any]:
    if default is dataclasses.MISSING or value == default:
        return
    yield default
    if isinstance(value, PlannedPolicy):
        yield from _plainer(value)
    elif isinstance(value, int) and isinstance(default, int) and value > default + 1:
        yield (value + default) // 2
