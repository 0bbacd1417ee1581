"""A plan becomes calls of the public API, and the printed code makes the same calls."""

import inspect
from unittest import mock

import pytest

from pytest_swarm import Cluster, Service
from pytest_swarm.bench.random_plans import random_plan
from pytest_swarm.plans.calls import Attribute, MethodCall, evaluate
from pytest_swarm.plans.cluster_kinds import CHANGES, FAULTS, kinds_named, kinds_on_cluster
from pytest_swarm.plans.generator import draw_disturbances
from pytest_swarm.plans.plan import PlannedStep, StepKind, StepTarget, UpdatePlan, VersionKind
from pytest_swarm.plans.scripts import SERVICE, SWARM, PlanSubject, script_of


def subject(**changes):
    facts = {"managers": ("n1", "n2", "n3"), "workers": ("n4",), "is_swarmd": True, "replicas": 3}
    versions = {version: {"env": {"VERSION": version.value}} for version in VersionKind}
    return PlanSubject(**facts | {"moments": frozenset({"starting"}), "versions": versions} | changes)


def code_of(*steps, **changes):
    return script_of(UpdatePlan(steps=steps), subject(**changes)).as_code("web")


class Recorder:
    """Stands for any object, and returns each use of it as text."""

    def __init__(self, name, calls):
        self._name = name
        self._calls = calls

    def __getattr__(self, name):
        return Recorder(f"{self._name}.{name}", self._calls)

    def __call__(self, *arguments, **keywords):
        self._calls.append(f"{self._name}{arguments}{keywords}")
        return self._calls[-1]

    def __repr__(self):
        return self._name


@pytest.mark.parametrize("seed", range(40))
def test_the_printed_code_makes_the_calls_that_the_search_has_made(seed):
    script = script_of(random_plan(seed, 4, 3), subject(is_swarmd=seed % 2))
    made, printed = [], []
    for pause, call in script.calls:
        made += [f"{pause:g}s"] if pause else []
        evaluate(call, {SWARM: Recorder("swarm", made), SERVICE: Recorder("web", made)})
    steps = mock.Mock()

    eval(script.as_code("web"), {"Steps": steps, "swarm": Recorder("swarm", printed), "web": Recorder("web", printed)})

    for step in steps.call_args.args:
        step() if callable(step) else printed.append(step)
    assert printed == made != []
    assert steps.call_args.kwargs.get("may_fail", False) == script.may_fail


@pytest.mark.parametrize("kind", [*CHANGES, *FAULTS, StepKind.POLICY, StepKind.UPDATE])
@pytest.mark.parametrize("target", StepTarget)
def test_every_step_is_a_valid_call_of_the_public_api(kind, target):
    def check(expression):
        if isinstance(expression, Attribute | MethodCall):
            assert not expression.name.startswith("_")
            member = getattr(Cluster if expression.owner is SWARM else Service, expression.name)
        if isinstance(expression, MethodCall):
            inspect.signature(member).bind(None, *expression.arguments, **expression.keywords)
            for argument in expression.arguments:
                check(argument)

    script = script_of(UpdatePlan(steps=(PlannedStep(kind, target=target),)), subject())

    assert script.calls
    for _, call in script.calls:
        check(call)


def test_a_drained_node_is_activated_among_the_later_steps():
    steps = (
        PlannedStep(StepKind.DRAIN, 1, 3, StepTarget.WORKER),
        PlannedStep(StepKind.SCALE, 2),
        PlannedStep(StepKind.FORCE, 4),
    )

    assert code_of(*steps).split("\n    ")[1:] == [
        '"1s",',
        'lambda: swarm.drain("n4", wait=False),',
        '"2s",',
        "lambda: web.scale(4, wait=False),",
        '"1s",',
        "lambda: swarm.activate_all(),",
        '"3s",',
        "lambda: web.update(force=True, wait=False),\n)",
    ]


@pytest.mark.parametrize(("replicas", "drawn", "wanted"), [(10, 0, 8), (10, 2, 11), (10, 5, 13), (1, 0, 2), (2, 0, 1)])
def test_a_scaling_is_relative_and_keeps_a_replica(replicas, drawn, wanted):
    assert f"web.scale({wanted}," in code_of(PlannedStep(StepKind.SCALE, replicas=drawn), replicas=replicas)


def test_what_the_service_does_not_allow_is_left_out():
    plan = UpdatePlan(moment="between-batches", steps=(PlannedStep(StepKind.SCALE), PlannedStep(StepKind.LABEL)))

    script = script_of(plan, subject(replicas=None))

    assert (script.moment, script.left_out, len(script.calls)) == ("starting", (StepKind.SCALE,), 1)
    assert script_of(plan, subject(moments=frozenset())).moment == "submitted"


@pytest.mark.parametrize(
    ("kind", "on_swarmd", "on_docker"),
    [(StepKind.KILL_TASK, True, True), (StepKind.KILL, False, True), (StepKind.DRAIN, False, False)],
)
def test_only_a_fault_that_the_orchestrator_counts_may_fail_the_update(kind, on_swarmd, on_docker):
    plan = UpdatePlan(steps=(PlannedStep(kind),))

    assert [script_of(plan, subject(is_swarmd=each)).may_fail for each in (True, False)] == [on_swarmd, on_docker]


def test_a_search_for_harm_lets_docker_fail_an_update_for_a_drain():
    plan = UpdatePlan(steps=(PlannedStep(StepKind.DRAIN),))

    assert [script_of(plan, subject(is_swarmd=each, seeks_harm=True)).may_fail for each in (True, False)] == [
        False,
        True,
    ]


def test_a_search_draws_only_the_chosen_kinds_that_the_cluster_allows():
    kinds = kinds_on_cluster(kinds_named(["changes", "kill-task", "isolate"]), nodes=1, managers=1)

    plans = [draw_disturbances(seed, kinds) for seed in range(50)]

    assert {step.kind for plan in plans for step in plan.steps} == {"label", "scale", "force", "rollback", "kill-task"}
    assert {len(plan.steps) for plan in plans} == {1, 2, 3, 4}
