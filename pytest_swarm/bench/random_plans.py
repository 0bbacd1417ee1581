"""The plans of the random scenarios, which also draw the policy and the version. Pure."""

from __future__ import annotations

import dataclasses

from pytest_swarm.plans.cluster_kinds import kinds_named, kinds_on_cluster
from pytest_swarm.plans.generator import draw_plan
from pytest_swarm.plans.plan import PlannedPolicy, StepKind, UpdatePlan, VersionKind

_INSTEAD = {
    VersionKind.LATE: VersionKind.SLOW,
    VersionKind.MISSING: VersionKind.NEVER_HEALTHY,
    VersionKind.NEVER_LISTENS: VersionKind.NEVER_HEALTHY,
}
"""The sample service always has a healthcheck here, because Docker loses requests without one."""


def random_plan(seed: int, nodes: int, managers: int) -> UpdatePlan:
    """Return the plan of a seed, which is the same for both orchestrators."""
    kinds = kinds_on_cluster(kinds_named(()) | {StepKind.POLICY, StepKind.UPDATE}, nodes, managers)
    plan = draw_plan(seed, kinds, min_steps=1)
    steps = (dataclasses.replace(step, version=_INSTEAD.get(step.version, step.version)) for step in plan.steps)
    version = _INSTEAD.get(plan.version, plan.version)
    return dataclasses.replace(plan, version=version, steps=tuple(steps), has_volume=False, one_per_node=False)


def describe_plan(plan: UpdatePlan) -> str:
    """Return a text such as `update to a slow version, 3 replicas, order start-first; when starting: scale, kill`."""
    settings = [*_changed(plan.update), *(f"rollback {setting}" for setting in _changed(plan.rollback))]
    size = "global" if plan.replicas is None else f"replicas {plan.replicas}"
    service = ", ".join([f"version {plan.version}", size, *settings])
    return f"{service}; steps: {', '.join(step.kind for step in plan.steps)}"


def _changed(policy: PlannedPolicy) -> list[str]:
    fields = (field for field in dataclasses.fields(policy) if getattr(policy, field.name) != field.default)
    return [f"{field.name} {getattr(policy, field.name)}" for field in fields]
