"""Two failed runs can be compared by their typed causes."""

import dataclasses

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.verdict.claims import ProblemCause
from pytest_swarm.verdict.problems import failing_problems
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.verdict.releases import release


def losing(cause, requests=range(160, 170), service="", budget="lost=0"):
    run = release(Audits(), (cause, requests), budget=budget)
    return dataclasses.replace(run, inferred=(proofs.revised(run.inferred[0], service=service),))


def test_the_number_and_the_time_of_the_losses_do_not_matter():
    causes = set(failing_problems(losing(Cause.PROXY)))

    assert causes == {ProblemCause(Cause.PROXY)}
    assert causes == set(failing_problems(losing(Cause.PROXY, range(150, 153))))


def test_the_kind_and_the_service_matter():
    causes = set(failing_problems(losing(Cause.PROXY, service="api")))

    assert causes != set(failing_problems(losing(Cause.ONE_REPLICA, service="api")))
    assert causes != set(failing_problems(losing(Cause.PROXY, service="web")))


def test_a_problem_that_the_budget_allows_is_no_failing_cause():
    assert not set(failing_problems(losing(Cause.PROXY, budget="lost=50")))
