"""A failure that the control has too, and whose rate is still unclear when the repetitions end."""

import random

import pytest

from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Judgment, Row, Subject, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.judging.views import audit_from

QUEUE = Subject(Aspect.JOB, "mails", is_worker=True)
ROUTES = [Row(State.NEW, Subject(Aspect.STATUS, f"GET /{number}"), attempts=1) for number in range(29)]
ATTEMPT = Row(State.NEW, QUEUE, attempts=1)
FAILURE = failure(State.NEW, QUEUE, "failed", Example("failed a job"))


def cells_of(control, outcomes):
    """Judge a queue with these failures and attempts in the control. Each "x" is a later sweep that fails."""
    failures, attempts = control
    rows = [Row(State.OLD, QUEUE, attempts=attempts), Row(State.OLD, QUEUE, failures=failures, symptom="failed")]
    rows += ROUTES
    for outcome in outcomes:
        rows += [ATTEMPT, FAILURE] if outcome == "x" else [ATTEMPT]
    return [cell for cell in judge(rows) if cell.symptom]


@pytest.mark.parametrize(
    ("control", "outcomes", "judgment", "is_open"),
    [
        ((10, 50), "x" * 5, Judgment.SUSPECT, True),
        ((50, 100), "x" * 21, Judgment.SUSPECT, True),
        ((5, 100), "xx.x.", Judgment.SUSPECT, True),
        ((10, 50), "x" * 8, Judgment.FAILED, False),
        ((10, 50), "x", Judgment.UNTESTED, True),
        ((1, 2), "x" * 5, Judgment.UNTESTED, True),
        ((90, 100), "x" * 21, Judgment.UNTESTED, True),
        ((10, 50), "x..", Judgment.PASSED, False),
        ((50, 100), "x.", Judgment.PASSED, False),
    ],
)
def test_only_a_decided_rate_passes(control, outcomes, judgment, is_open):
    (cell,) = cells_of(control, outcomes)

    assert (cell.judgment, cell.is_open) == (judgment, is_open)


@pytest.mark.parametrize(("control", "code"), [((10, 50), "failure-not-confirmed"), ((1, 2), "sweep-limited")])
def test_an_undecided_rate_is_reported(control, code):
    (finding,) = audit_from(cells_of(control, "x" * 5)).findings()

    assert finding.code == code
    assert "mails failed a job" in str(finding)


@pytest.mark.parametrize("sweeps", [5, 21])
@pytest.mark.parametrize("rate", [0.05, 0.2, 0.5])
def test_a_queue_that_fails_at_its_usual_rate_warns_in_at_most_2_of_100_states(rate, sweeps):
    chance = random.Random(0)
    warnings = 0
    for _ in range(100):
        control = max(1, sum(chance.random() < rate for _ in range(50))), 50
        outcomes = ""
        cells = []
        while not outcomes or (len(outcomes) < sweeps and any(cell.is_open for cell in cells)):
            outcomes += "x" if chance.random() < rate else "."
            cells = cells_of(control, outcomes)
        warnings += any(cell.judgment in (Judgment.SUSPECT, Judgment.FAILED) for cell in cells)

    assert warnings <= 2
