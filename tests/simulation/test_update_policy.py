"""The checker of the update policy finds no violation in `swarmd`, and finds each bug that is planted in it."""

import pytest

from pytest_swarm.plans.plan import PlannedPolicy, UpdatePlan, VersionKind
from tests.simulation.policy_watch import policies_of_seed
from tests.simulation.search import bugs
from tests.simulation.search.run import run_plan
from tests.simulation.seeds import each, seeds

HISTORIES = seeds(1)
TIMINGS = 5
"""The number of runs of a plan in which a planted bug must show."""


def violations_of_seed(seed):
    found = (violation for policy in policies_of_seed(seed) for violation in policy.violations)
    return [f"seed {seed}: {violation.message}" for violation in found]


@pytest.mark.integration
def test_random_histories_keep_the_policy():
    assert [violation for found in each(violations_of_seed, HISTORIES) for violation in found] == []


BUGS = {
    bugs.forget_a_slot_whose_task_is_starting: ("parallelism", UpdatePlan(replicas=3)),
    bugs.stop_the_old_task_at_once: ("order", UpdatePlan(update=PlannedPolicy(order="start-first"))),
    bugs.start_the_new_task_at_once: ("order", UpdatePlan()),
    bugs.ignore_the_delay: ("delay", UpdatePlan(replicas=3, update=PlannedPolicy(delay=5))),
    bugs.ignore_failures: ("failure_action", UpdatePlan(VersionKind.NEVER_HEALTHY, replicas=1)),
    bugs.replace_an_updated_slot_again: ("once", UpdatePlan(update=PlannedPolicy(delay=3))),
    bugs.complete_without_the_last_slot: ("completion", UpdatePlan(update=PlannedPolicy(failure_action="continue"))),
    bugs.ignore_the_ratio: (
        "failure_action",
        UpdatePlan(VersionKind.NEVER_LISTENS, 3, PlannedPolicy(max_failure_ratio=0.5)),
    ),
    bugs.monitor_for_a_second: ("failure_action", UpdatePlan(VersionKind.CRASHES_SOON, replicas=1)),
    bugs.always_pause: (
        "failure_action",
        UpdatePlan(VersionKind.NEVER_LISTENS, update=PlannedPolicy(failure_action="rollback")),
    ),
}


@pytest.mark.integration
@pytest.mark.parametrize("bug", bugs.BUGS)
def test_a_planted_bug_breaks_its_rule(bug):
    rule, plan = BUGS[bug]
    for seed in range(TIMINGS):
        outcome = run_plan(plan, seed, bug)
        assert outcome.contradictions == []
        if rule in {violation.rule for violation in outcome.policy.violations}:
            return
    pytest.fail(f"the checker found {rule} kept in {TIMINGS} runs")
