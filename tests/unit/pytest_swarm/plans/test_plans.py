"""Drawing, printing and shrinking plans."""

import dataclasses
import hashlib

import pytest

from pytest_swarm.plans import plan as names
from pytest_swarm.plans.cluster_kinds import kinds_named
from pytest_swarm.plans.generator import draw_disturbances, draw_plan
from pytest_swarm.plans.plan import MAX_STEPS, PlannedPolicy, PlannedStep, StepKind, UpdatePlan, VersionKind, as_code
from pytest_swarm.plans.shrinking import shrink

PLANS = [draw_plan(seed) for seed in range(200)]


def test_a_seed_fixes_its_plan():
    assert draw_plan(7) == PLANS[7]
    assert len(set(PLANS)) == len(PLANS)


@pytest.mark.parametrize(
    ("draw", "digest"),
    [
        (draw_plan, "5ec0dc65c5316491"),
        (lambda seed: draw_disturbances(seed, kinds_named(())), "66d101f734e78842"),
        (lambda seed: draw_disturbances(seed, kinds_named(["changes", "kill-task"])), "baec9d635e641bff"),
    ],
    ids=["simulation", "default", "marked"],
)
def test_the_seeds_that_users_have_noted_keep_their_plans(draw, digest):
    code = "\n".join(as_code(draw(seed)) for seed in range(200))

    assert hashlib.sha256(code.encode()).hexdigest().startswith(digest)


def test_a_restart_is_one_further_step():
    for seed in range(50):
        (restart,) = draw_disturbances(seed, kinds_named(["restarts"])).steps
        others = draw_disturbances(seed, kinds_named(["faults"]))

        both = draw_disturbances(seed, kinds_named(["faults", "restarts"]))

        assert restart.kind is StepKind.RESTART
        assert both == dataclasses.replace(others, steps=(*others.steps, restart))


def test_every_kind_version_and_setting_is_drawn():
    assert {step.kind for plan in PLANS for step in plan.steps} == set(StepKind) - {StepKind.RESTART}
    assert {plan.version for plan in PLANS} == set(VersionKind)
    assert {len(plan.steps) for plan in PLANS} == set(range(MAX_STEPS + 1))
    for field in dataclasses.fields(PlannedPolicy):
        assert len({getattr(plan.update, field.name) for plan in PLANS}) > 1
        assert len({getattr(plan.rollback, field.name) for plan in PLANS}) > 1


def test_no_plan_asks_for_what_the_api_refuses():
    assert all(plan.rollback.failure_action != "rollback" for plan in PLANS)
    assert not [step for plan in PLANS if plan.replicas is None for step in plan.steps if step.kind is StepKind.SCALE]


def test_the_code_of_a_plan_gives_that_plan():
    assert [eval(as_code(plan), vars(names)) for plan in PLANS] == PLANS
    assert (
        as_code(UpdatePlan(steps=(PlannedStep(StepKind.KILL, after=2),)))
        == "UpdatePlan(steps=(PlannedStep(kind=StepKind.KILL, after=2),))"
    )


def test_a_plan_is_shrunk_to_what_its_failure_needs():
    def fails(plan):
        is_killed = any(step.kind is StepKind.KILL for step in plan.steps)
        return is_killed and plan.update.failure_action == "rollback" and (plan.replicas or 0) >= 3

    failing = [plan for plan in PLANS if fails(plan)]

    plainest = UpdatePlan(
        replicas=3, update=PlannedPolicy(failure_action="rollback"), steps=(PlannedStep(StepKind.KILL),)
    )
    assert {shrink(plan, fails) for plan in failing} == {plainest}
