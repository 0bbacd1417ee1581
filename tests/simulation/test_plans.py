"""Plans that once broke a property of `swarmd` or misled the checker, as the search shrank them, and a few new ones."""

import pytest

from pytest_swarm.plans.generator import draw_plan
from pytest_swarm.plans.plan import PlannedPolicy, PlannedStep, StepKind, StepTarget, UpdatePlan, VersionKind
from tests.simulation.search.__main__ import run_seed
from tests.simulation.search.run import run_plan

ROLLS_BACK = PlannedPolicy(failure_action="rollback")
START_FIRST = PlannedPolicy(order="start-first")

SHRUNK = {
    "a version that crashes after the monitor period ends its update": (
        71,
        UpdatePlan(VersionKind.CRASHES_LATER, replicas=3),
    ),
    "DNS names no container that is only prepared": (8, UpdatePlan(replicas=1)),
    "a slot that keeps failing counts once": (
        34,
        UpdatePlan(
            VersionKind.CRASHES_SOON, update=PlannedPolicy(monitor=8, failure_action="rollback", max_failure_ratio=1)
        ),
    ),
    "stop-first keeps one task although failures are tolerated": (
        171,
        UpdatePlan(VersionKind.NEVER_HEALTHY, update=PlannedPolicy(failure_action="continue")),
    ),
    "the kept slot counts as failed": (
        0,
        UpdatePlan(VersionKind.NEVER_HEALTHY, update=PlannedPolicy(failure_action="rollback", max_failure_ratio=0.5)),
    ),
    "a tolerated task that never listens blocks no other slot": (
        0,
        UpdatePlan(
            VersionKind.NEVER_LISTENS, replicas=3, update=PlannedPolicy(order="start-first", max_failure_ratio=0.5)
        ),
    ),
    "a rollback skips a version that never served": (
        69,
        UpdatePlan(update=ROLLS_BACK, steps=(PlannedStep(StepKind.UPDATE, version=VersionKind.CRASHES_SOON),)),
    ),
    "a scaling does not cancel the rollback": (
        164,
        UpdatePlan(VersionKind.NEVER_HEALTHY, update=ROLLS_BACK, steps=(PlannedStep(StepKind.SCALE),)),
    ),
    "a scaling does not end the monitor period": (
        102,
        UpdatePlan(
            VersionKind.CRASHES_LATER,
            update=PlannedPolicy(monitor=20),
            moment="monitoring",
            steps=(PlannedStep(StepKind.SCALE),),
        ),
    ),
    "a scaling does not end the delay": (
        0,
        UpdatePlan(update=PlannedPolicy(delay=8), moment="between-batches", steps=(PlannedStep(StepKind.SCALE),)),
    ),
    "a label does not hide a task that never listens": (
        313,
        UpdatePlan(VersionKind.NEVER_LISTENS, steps=(PlannedStep(StepKind.LABEL),)),
    ),
    "a new constraint does not hide a failure": (
        218,
        UpdatePlan(VersionKind.NEVER_HEALTHY, update=ROLLS_BACK, steps=(PlannedStep(StepKind.CONSTRAIN),)),
    ),
    "a new constraint does not end the delay": (
        1223,
        UpdatePlan(
            replicas=5,
            update=PlannedPolicy(parallelism=2, delay=1),
            moment="starting",
            steps=(PlannedStep(StepKind.CONSTRAIN),),
        ),
    ),
    "a new constraint does not restart a replacement": (
        2426,
        UpdatePlan(
            VersionKind.NEVER_LISTENS,
            replicas=4,
            update=PlannedPolicy("start-first", parallelism=2, failure_action="continue"),
            moment="starting",
            steps=(PlannedStep(StepKind.CONSTRAIN, after=10, target=StepTarget.LEADER),),
        ),
    ),
    "a label does not give a rollback the policy of the update": (
        265,
        UpdatePlan(
            update=PlannedPolicy("start-first", parallelism=2),
            steps=(PlannedStep(StepKind.ROLLBACK, after=2), PlannedStep(StepKind.LABEL)),
        ),
    ),
    "a task that dies with its node is no failure": (
        245,
        UpdatePlan(
            VersionKind.SLOW, update=ROLLS_BACK, moment="starting", steps=(PlannedStep(StepKind.KILL, after=2),)
        ),
    ),
    "a task that meets a dead engine is no failure": (
        0,
        UpdatePlan(update=ROLLS_BACK, steps=(PlannedStep(StepKind.KILL_ENGINE, seconds=8),)),
    ),
    "a restarted agent starts a container that it had only announced": (
        231,
        UpdatePlan(
            update=PlannedPolicy("start-first", parallelism=0),
            moment="starting",
            steps=(PlannedStep(StepKind.KILL_SWARMD),),
        ),
    ),
    "a crash that is reported after the completion counts": (
        0,
        UpdatePlan(
            VersionKind.CRASHES_SOON,
            1,
            ROLLS_BACK,
            moment="monitoring",
            steps=(PlannedStep(StepKind.ISOLATE, seconds=6),),
        ),
    ),
    "a slot on a paused node still counts as being replaced": (
        1489,
        UpdatePlan(
            VersionKind.NEVER_HEALTHY,
            replicas=None,
            steps=(
                PlannedStep(StepKind.CORDON, target=StepTarget.LEADER, seconds=3),
                PlannedStep(StepKind.UPDATE, after=1),
            ),
        ),
    ),
    "a new constraint does not complete a rollback whose task is starting": (
        201026,
        UpdatePlan(
            replicas=1,
            rollback=PlannedPolicy(failure_action="continue"),
            moment="starting",
            steps=(PlannedStep(StepKind.ROLLBACK), PlannedStep(StepKind.CONSTRAIN, target=StepTarget.FOLLOWER)),
        ),
    ),
    "an update does not wait for a slot whose new task crashed while it moved": (
        410366,
        UpdatePlan(
            VersionKind.CRASHES_SOON,
            update=PlannedPolicy(parallelism=2, failure_action="continue"),
            moment="starting",
            steps=(PlannedStep(StepKind.CONSTRAIN, after=2),),
        ),
    ),
    "a new constraint does not cut the delay short": (
        410665,
        UpdatePlan(
            replicas=5,
            update=PlannedPolicy(order="start-first", delay=2),
            steps=(PlannedStep(StepKind.SCALE, after=10, replicas=4), PlannedStep(StepKind.CONSTRAIN)),
        ),
    ),
    "a rollback may begin and pause at once": (
        410733,
        UpdatePlan(
            VersionKind.NEVER_LISTENS,
            update=PlannedPolicy(failure_action="rollback"),
            steps=(
                PlannedStep(StepKind.SCALE, replicas=0),
                PlannedStep(StepKind.ROLLBACK),
                PlannedStep(StepKind.FORCE),
            ),
        ),
    ),
    "a slot that fails again meets a ratio that was lowered meanwhile": (
        450078,
        UpdatePlan(
            version=VersionKind.NEVER_HEALTHY,
            update=PlannedPolicy(failure_action="continue"),
            steps=(
                PlannedStep(kind=StepKind.POLICY, policy=PlannedPolicy(max_failure_ratio=1)),
                PlannedStep(kind=StepKind.POLICY, after=10),
            ),
        ),
    ),
    "an update may withdraw a task just as its node shuts down": (
        600600,
        UpdatePlan(
            version=VersionKind.NEVER_HEALTHY,
            replicas=5,
            steps=(PlannedStep(kind=StepKind.REBOOT, target=StepTarget.LEADER),),
        ),
    ),
    "a move that has begun goes on when a scaling leaves one replica with a volume": (
        601184,
        UpdatePlan(
            has_volume=True,
            steps=(
                PlannedStep(kind=StepKind.DRAIN, target=StepTarget.OLDEST_TASK),
                PlannedStep(kind=StepKind.SCALE, after=1, replicas=0),
            ),
        ),
    ),
    "a slot that an earlier update left starting counts in the failure ratio's total": (
        601688,
        UpdatePlan(
            version=VersionKind.NEVER_LISTENS,
            replicas=4,
            update=PlannedPolicy(parallelism=0),
            rollback=PlannedPolicy(max_failure_ratio=0.3),
            moment="starting",
            steps=(
                PlannedStep(kind=StepKind.ROLLBACK),
                PlannedStep(kind=StepKind.ROLLBACK),
            ),
        ),
    ),
    "a moved task that fails rolls the placement back": (
        601877,
        UpdatePlan(
            update=PlannedPolicy(order="start-first", failure_action="rollback"),
            moment="between-batches",
            steps=(
                PlannedStep(kind=StepKind.CONSTRAIN),
                PlannedStep(kind=StepKind.FAIL_HEALTHCHECK, after=2),
            ),
        ),
    ),
    "a retry that stops an old task counts towards the parallelism": (
        460528,
        UpdatePlan(
            version=VersionKind.NEVER_HEALTHY,
            replicas=None,
            update=PlannedPolicy(order="start-first", parallelism=0),
            steps=(PlannedStep(kind=StepKind.POLICY, policy=PlannedPolicy(max_failure_ratio=1)),),
        ),
    ),
    "a task may fail just as its node shuts down": (
        462957,
        UpdatePlan(
            version=VersionKind.NEVER_HEALTHY,
            moment="starting",
            steps=(
                PlannedStep(kind=StepKind.LABEL, after=4),
                PlannedStep(kind=StepKind.REBOOT),
            ),
        ),
    ),
    "a slot with two serving old tasks may lose either": (
        466371,
        UpdatePlan(
            version=VersionKind.SLOW,
            replicas=None,
            update=PlannedPolicy(order="start-first", parallelism=0),
            moment="starting",
            steps=(
                PlannedStep(kind=StepKind.CORDON, seconds=8),
                PlannedStep(kind=StepKind.FORCE),
            ),
        ),
    ),
    "a move that was decided before a scaling may overlap": (
        468585,
        UpdatePlan(
            replicas=3,
            update=PlannedPolicy(parallelism=0, monitor=1),
            has_volume=True,
            moment="between-batches",
            steps=(PlannedStep(StepKind.DRAIN, target=StepTarget.WORKER), PlannedStep(StepKind.SCALE, replicas=1)),
        ),
    ),
    "a rollback replaces the tasks that a scaling has added in the same batch": (
        470291,
        UpdatePlan(
            VersionKind.NEVER_LISTENS,
            replicas=1,
            update=PlannedPolicy(order="start-first", failure_action="rollback"),
            moment="starting",
            steps=(PlannedStep(StepKind.SCALE, after=10),),
        ),
    ),
    "a task that gets ready just as it is withdrawn has cost no replica": (
        471848,
        UpdatePlan(
            version=VersionKind.SLOW,
            replicas=4,
            update=PlannedPolicy(parallelism=3),
            rollback=PlannedPolicy(order="start-first"),
            has_volume=True,
            moment="starting",
            steps=(
                PlannedStep(kind=StepKind.FAIL_HEALTHCHECK, after=4),
                PlannedStep(kind=StepKind.ROLLBACK, after=1),
            ),
        ),
    ),
    "a rollback does not wait for a slot in which its own version has crashed": (
        471965,
        UpdatePlan(
            version=VersionKind.CRASHES_LATER,
            replicas=4,
            update=PlannedPolicy(parallelism=2, failure_action="continue"),
            rollback=PlannedPolicy(monitor=12),
            moment="monitoring",
            steps=(
                PlannedStep(kind=StepKind.POLICY, after=10),
                PlannedStep(kind=StepKind.UPDATE, after=10),
                PlannedStep(kind=StepKind.ROLLBACK),
            ),
        ),
    ),
    "a start that was decided before a change of the order goes on": (
        474271,
        UpdatePlan(
            update=PlannedPolicy(order="start-first", delay=1),
            steps=(
                PlannedStep(kind=StepKind.LOSE_QUORUM, after=2),
                PlannedStep(kind=StepKind.POLICY),
            ),
        ),
    ),
    "a task that gets ready just as its node is drained need not be replaced first": (
        475081,
        UpdatePlan(
            replicas=5,
            update=PlannedPolicy(order="start-first"),
            moment="starting",
            steps=(
                PlannedStep(kind=StepKind.SCALE, after=1),
                PlannedStep(kind=StepKind.DEMOTE_LEADER),
                PlannedStep(kind=StepKind.DRAIN, after=2),
            ),
        ),
    ),
    "an update may take over a move as soon as the node is active again": (
        481948,
        UpdatePlan(
            version=VersionKind.CRASHES_SOON,
            replicas=3,
            update=PlannedPolicy(parallelism=2, failure_action="rollback"),
            rollback=PlannedPolicy(parallelism=2, failure_action="continue"),
            moment="monitoring",
            steps=(
                PlannedStep(kind=StepKind.CORDON, seconds=5),
                PlannedStep(kind=StepKind.DRAIN, after=4),
                PlannedStep(kind=StepKind.UPDATE, after=1),
            ),
        ),
    ),
    "an update withdraws a rollback's unplaced task together with the old one": (
        486300,
        UpdatePlan(
            replicas=4,
            update=PlannedPolicy(parallelism=0),
            rollback=PlannedPolicy(order="start-first"),
            one_per_node=True,
            moment="between-batches",
            steps=(
                PlannedStep(kind=StepKind.ROLLBACK),
                PlannedStep(kind=StepKind.UPDATE),
            ),
        ),
    ),
    "a rollback skips a paused node whose outdated task is still starting": (
        487190,
        UpdatePlan(
            replicas=None,
            update=PlannedPolicy(parallelism=0),
            rollback=PlannedPolicy(order="start-first", parallelism=2, monitor=1),
            steps=(
                PlannedStep(kind=StepKind.ROLLBACK, after=0.3),
                PlannedStep(kind=StepKind.CORDON, seconds=5, target=StepTarget.LEADER),
            ),
        ),
    ),
    "a new placement spares a task whose slot's latest task was withdrawn": (
        494136,
        UpdatePlan(
            update=PlannedPolicy(parallelism=2),
            rollback=PlannedPolicy(order="start-first"),
            steps=(
                PlannedStep(kind=StepKind.LABEL, after=2),
                PlannedStep(kind=StepKind.UPDATE, after=0.3),
                PlannedStep(kind=StepKind.ROLLBACK),
                PlannedStep(kind=StepKind.CONSTRAIN, after=1),
            ),
        ),
    ),
    "the checker ends a superseded replacement whose old task must move": (
        420121,
        UpdatePlan(
            update=START_FIRST,
            steps=(PlannedStep(StepKind.DRAIN, after=4, target=StepTarget.OLDEST_TASK), PlannedStep(StepKind.FORCE)),
        ),
    ),
    "the rollback of a constraint waits for the task that it has moved": (
        430650,
        UpdatePlan(moment="between-batches", steps=(PlannedStep(StepKind.CONSTRAIN), PlannedStep(StepKind.ROLLBACK))),
    ),
    "a slot that a constraint has just removed is not in the total": (
        440859,
        UpdatePlan(
            VersionKind.NEVER_LISTENS,
            replicas=None,
            update=PlannedPolicy(order="start-first", parallelism=3, failure_action="rollback", max_failure_ratio=0.5),
            steps=(PlannedStep(StepKind.LABEL, after=10), PlannedStep(StepKind.CONSTRAIN, target=StepTarget.WORKER)),
        ),
    ),
    "the checker allows for a replacement that ends with a crash between two polls": (
        441206,
        UpdatePlan(
            update=PlannedPolicy(order="start-first", delay=1),
            moment="monitoring",
            steps=(PlannedStep(StepKind.FAIL_HEALTHCHECK), PlannedStep(StepKind.UPDATE)),
        ),
    ),
    "the checker does not count a task from just before an update was resumed": (
        441361,
        UpdatePlan(
            VersionKind.CRASHES_SOON,
            update=PlannedPolicy(parallelism=0, max_failure_ratio=0.5),
            moment="between-batches",
            steps=(PlannedStep(StepKind.SCALE),),
        ),
    ),
    "the checker allows for an unseen pause one poll after the failure": (
        441361,
        UpdatePlan(
            VersionKind.CRASHES_SOON,
            replicas=4,
            update=PlannedPolicy(parallelism=0, max_failure_ratio=0.5),
            moment="between-batches",
            steps=(PlannedStep(StepKind.SCALE),),
        ),
    ),
    "the checker lets a global service skip a paused node": (
        0,
        UpdatePlan(replicas=None, steps=(PlannedStep(StepKind.CORDON, seconds=45, target=StepTarget.WORKER),)),
    ),
    "the checker knows a policy that held between two polls": (
        195,
        UpdatePlan(replicas=3, update=PlannedPolicy(parallelism=2), steps=(PlannedStep(StepKind.POLICY),)),
    ),
    "the checker does not blame a rollback for the update before it": (
        76,
        UpdatePlan(
            replicas=4,
            update=PlannedPolicy(parallelism=0),
            rollback=START_FIRST,
            steps=(
                PlannedStep(StepKind.LABEL, after=0.3),
                PlannedStep(StepKind.DEMOTE_LEADER),
                PlannedStep(StepKind.ROLLBACK),
            ),
        ),
    ),
    "the checker does not blame an update for a task that moves": (
        657,
        UpdatePlan(replicas=1, steps=(PlannedStep(StepKind.REBOOT, target=StepTarget.OLDEST_TASK),)),
    ),
    "the checker allows for a task that runs and crashes between two polls": (
        100040,
        UpdatePlan(update=START_FIRST, moment="monitoring", steps=(PlannedStep(StepKind.KILL_TASK),)),
    ),
    "the checker does not count a slot that a constraint has removed": (
        100194,
        UpdatePlan(
            VersionKind.NEVER_LISTENS,
            replicas=None,
            update=PlannedPolicy(failure_action="rollback", max_failure_ratio=0.3),
            moment="starting",
            steps=(PlannedStep(StepKind.CONSTRAIN),),
        ),
    ),
    "the checker ignores a withdrawn task that an isolated node starts": (
        203951,
        UpdatePlan(
            replicas=None,
            update=PlannedPolicy(order="start-first", failure_action="rollback"),
            steps=(
                PlannedStep(StepKind.KILL_TASK, after=1),
                PlannedStep(StepKind.ROLLBACK, after=2),
                PlannedStep(StepKind.POLICY, policy=PlannedPolicy(order="start-first", delay=2, monitor=8)),
                PlannedStep(StepKind.ISOLATE, seconds=3, target=StepTarget.FOLLOWER),
            ),
        ),
    ),
    "the checker knows a new failure action from the rollback that it caused": (
        204153,
        UpdatePlan(
            VersionKind.NEVER_LISTENS,
            update=PlannedPolicy(order="start-first", failure_action="continue"),
            moment="starting",
            steps=(PlannedStep(StepKind.POLICY, after=14, policy=ROLLS_BACK),),
        ),
    ),
    "the checker allows for a change of the policy that overtakes the action": (
        600184,
        UpdatePlan(
            version=VersionKind.NEVER_LISTENS,
            update=PlannedPolicy(order="start-first", parallelism=2),
            moment="starting",
            steps=(
                PlannedStep(kind=StepKind.POLICY, policy=PlannedPolicy(failure_action="rollback")),
                PlannedStep(kind=StepKind.POLICY, after=10, policy=PlannedPolicy(failure_action="continue")),
            ),
        ),
    ),
    "the checker sees a slot's removal although its latest task had ended": (
        462894,
        UpdatePlan(
            version=VersionKind.SLOW,
            replicas=None,
            update=PlannedPolicy(order="start-first", parallelism=2, max_failure_ratio=0.3),
            steps=(
                PlannedStep(kind=StepKind.KILL_TASK, after=4),
                PlannedStep(kind=StepKind.UPDATE),
                PlannedStep(kind=StepKind.CONSTRAIN, after=1, target=StepTarget.FOLLOWER),
                PlannedStep(kind=StepKind.FAIL_HEALTHCHECK, after=1),
            ),
        ),
    ),
    "the checker sees a policy that a client restored just before the rollback": (
        473700,
        UpdatePlan(
            version=VersionKind.NEVER_LISTENS,
            update=PlannedPolicy(failure_action="rollback"),
            has_volume=True,
            moment="starting",
            steps=(
                PlannedStep(kind=StepKind.POLICY, policy=PlannedPolicy(failure_action="continue")),
                PlannedStep(kind=StepKind.ROLLBACK, after=10),
            ),
        ),
    ),
    "the checker expects no delay before an update of the placement": (
        473854,
        UpdatePlan(
            replicas=4,
            update=PlannedPolicy(order="start-first", parallelism=2, delay=2, failure_action="continue"),
            moment="monitoring",
            steps=(PlannedStep(kind=StepKind.CONSTRAIN),),
        ),
    ),
    "the checker does not count a restart that is still starting when its rollback completes": (
        477662,
        UpdatePlan(
            version=VersionKind.NEVER_HEALTHY,
            replicas=5,
            update=PlannedPolicy(failure_action="rollback"),
            rollback=PlannedPolicy(max_failure_ratio=0.3),
            steps=(
                PlannedStep(kind=StepKind.SCALE, replicas=0),
                PlannedStep(kind=StepKind.ROLLBACK),
                PlannedStep(kind=StepKind.UPDATE, version=VersionKind.MISSING),
            ),
        ),
    ),
    "the checker lets a task replace the old one although its node is killed as it begins to run": (
        489897,
        UpdatePlan(
            replicas=1,
            update=PlannedPolicy(order="start-first", failure_action="continue"),
            rollback=PlannedPolicy(order="start-first"),
            moment="between-batches",
            steps=(
                PlannedStep(kind=StepKind.KILL),
                PlannedStep(kind=StepKind.ROLLBACK),
            ),
        ),
    ),
    "the checker lets a rollback skip a paused node whose outdated task is still starting": (
        490816,
        UpdatePlan(
            replicas=None,
            steps=(
                PlannedStep(kind=StepKind.CORDON),
                PlannedStep(kind=StepKind.KILL_TASK, after=1),
                PlannedStep(kind=StepKind.ROLLBACK),
            ),
        ),
    ),
}
"""Each with the seed of its timing."""


@pytest.mark.integration
@pytest.mark.parametrize("name", SHRUNK)
def test_a_shrunk_plan_breaks_nothing(name):
    seed, plan = SHRUNK[name]

    assert run_plan(plan, seed).findings == []


MISLED_BY_A_BUG = {
    "a slot keeps its old task after a failure": 500026,
    "further tasks fail just after a needless rollback": 500047,
    "a version returns after its first task was superseded": 500152,
    "a task's eviction is seen a poll after its failure": 500208,
    "a task runs after its node has returned": 500483,
    "a new task starts beside an old one whose node is declared down only later": 502122,
    "a task that crashed unreported is superseded": 501190,
    "a task crashes after a premature completion and a change of the policy": 503160,
}
"""The seeds about whose planted bug the checker and the truth once disagreed."""


@pytest.mark.integration
@pytest.mark.parametrize("seed", MISLED_BY_A_BUG.values(), ids=MISLED_BY_A_BUG)
def test_the_checker_agrees_with_the_truth_about_a_planted_bug(seed):
    assert run_seed(seed, has_bugs=True).findings == []


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(4))
def test_a_drawn_plan_breaks_nothing(seed):
    repeat = f"repeat: python -m tests.simulation.search --first {seed} --count 1 --timeline"

    assert run_plan(draw_plan(seed), seed).findings == [], repeat
