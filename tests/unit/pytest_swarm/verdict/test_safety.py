"""How the checks' gaps and problems add up to the result of a step."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.analysis.findings import Severity
from pytest_swarm.verdict.explainer import Support
from pytest_swarm.verdict.model import Problem, Safety, Step
from pytest_swarm.verdict.outcome import Status
from pytest_swarm.verdict.safety import safety_of

ALLOWED = Problem(code="migration", title="", affects=(Step.ROLLOUT,), is_allowed=True)
FAILING = Problem(code="migration", title="", affects=(Step.ROLLOUT,))


def safety(known, *problems, status=Status.PASSED, findings=()):
    """`known` names the support of the rollout. Another check has tested the rollback."""
    gaps = [(Step.ROLLOUT, Support[name]) for name in known.split()]
    explainers = [
        Fake(is_of_release=False, gaps=lambda *_: gaps),
        Fake(is_of_release=True, gaps=lambda *_: [(Step.ROLLBACK, Support.TESTED)]),
    ]
    run = Fake(explainers=explainers, status=status, findings=[Fake(severity=each) for each in findings])
    return safety_of(run, problems)


@pytest.mark.parametrize(
    ("known", "alone", "with_an_allowed_problem"),
    [
        ("", Safety.NOT_TESTED, Safety.WITHIN_BUDGET),
        ("INCOMPLETE", Safety.NOT_TESTED, Safety.WITHIN_BUDGET),
        ("SUSPECT", Safety.SUSPECT, Safety.SUSPECT),
        ("TESTED UNTESTED", Safety.NOT_TESTED, Safety.WITHIN_BUDGET),
        ("TESTED UNTESTED SUSPECT", Safety.SUSPECT, Safety.SUSPECT),
        ("UNTESTED SUSPECT ACCEPTED_AS_FAILING", Safety.ACCEPTED, Safety.ACCEPTED),
        ("TESTED", Safety.SAFE, Safety.WITHIN_BUDGET),
        ("TESTED DOWNTIME_ACCEPTED", Safety.DOWNTIME_ACCEPTED, Safety.WITHIN_BUDGET),
        ("TESTED DOWNTIME_ACCEPTED ACCEPTED", Safety.ACCEPTED, Safety.ACCEPTED),
        ("TESTED ACCEPTED INCOMPLETE", Safety.PARTLY_TESTED, Safety.PARTLY_TESTED),
        ("TESTED INCOMPLETE SUSPECT", Safety.SUSPECT, Safety.SUSPECT),
        ("TESTED SUSPECT UNPROVEN", Safety.UNPROVEN, Safety.UNPROVEN),
    ],
)
def test_the_gravest_reservation_decides_its_own_step(known, alone, with_an_allowed_problem):
    assert safety(known) == {Step.ROLLOUT: alone, Step.ROLLBACK: Safety.SAFE}
    assert safety(known, ALLOWED) == {Step.ROLLOUT: with_an_allowed_problem, Step.ROLLBACK: Safety.SAFE}
    assert safety(known, ALLOWED, FAILING) == {Step.ROLLOUT: Safety.UNSAFE, Step.ROLLBACK: Safety.SAFE}


@pytest.mark.parametrize("status", [Status.INVALID, Status.UNPROVEN])
def test_a_run_without_a_result_decides_no_step(status):
    assert set(safety("TESTED", FAILING, status=status).values()) == {Safety.UNPROVEN}


@pytest.mark.parametrize("severity", [Severity.INVALID, Severity.UNPROVEN])
def test_a_failed_run_with_doubts_does_not_call_its_other_step_safe(severity):
    found = safety("TESTED", FAILING, status=Status.OVER_BUDGET, findings=[severity])

    assert found == {Step.ROLLOUT: Safety.UNSAFE, Step.ROLLBACK: Safety.UNPROVEN}
