"""Returning users are the cause only if new users had the same chance to fail."""

import pytest

from pytest_swarm.analysis.audits.release.experiments import Investigation
from pytest_swarm.analysis.audits.release.observations import Aspect, Cell, Example, Judgment, Subject, Visitor
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging.reasons import Reasons
from swarm_loadgen.sweep.messages import start_of

TASK = "Agent.list"


def cell(route, task, visitor, status=0):
    failure = {"failures": 4, "symptom": str(status), "example": Example(f"returns {status}", route, status)}
    return Cell(
        state=State.NEW,
        subject=Subject(Aspect.STATUS, route, task, visitor),
        judgment=Judgment.FAILED if status else Judgment.PASSED,
        attempts=4,
        **(failure if status else {}),
    )


@pytest.mark.parametrize(("login", "cause"), [(0, SkewCause.OLD_USERS), (500, SkewCause.NEW_VERSION)])
def test_new_users_were_not_spared_if_some_of_them_could_not_sign_in(login, cause):
    failed = cell("GET /list", TASK, Visitor.FROM_OLD, 500)
    of_new_users = [cell("GET /list", TASK, Visitor.NEW), cell("POST /login", start_of(TASK), Visitor.NEW, login)]

    assert Reasons([failed, *of_new_users], Investigation()).of(failed).cause is cause
