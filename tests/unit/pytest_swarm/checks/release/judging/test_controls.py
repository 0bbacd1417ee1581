"""A mix is excused only if both versions fail in its set-up, and the stack itself does not."""

import pytest

from pytest_swarm.analysis.audits.release.experiments import Investigation
from pytest_swarm.analysis.audits.release.observations import CRASHED, Aspect, Cell, Example, Judgment, Subject, Visitor
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.controls import recurs, with_controls

ROUTE = Subject(Aspect.STATUS, "GET /", "Agent.list", Visitor.NEW)
ERROR = Example("returns 500", "GET /", 500)


def cell(state, failures=8, judgment=Judgment.FAILED, *, subject=ROUTE, symptom="500", example=ERROR):
    fields = {"attempts": 8, "failures": failures, "symptom": symptom, "example": example}
    return Cell(state=state, subject=subject, judgment=judgment, **fields)


BOTH_CONTROLS = [cell(State.OLD_COPIES), cell(State.NEW_COPIES)]


@pytest.mark.parametrize(
    ("others", "judgment", "is_in_doubt"),
    [
        ([], Judgment.FAILED, False),
        ([cell(State.OLD_COPIES)], Judgment.FAILED, True),
        ([cell(State.NEW_COPIES)], Judgment.FAILED, False),
        (BOTH_CONTROLS, Judgment.UNTESTED, True),
        ([*BOTH_CONTROLS, cell(State.NEW)], Judgment.FAILED, False),
        ([*BOTH_CONTROLS, cell(State.NEW, 1, Judgment.SUSPECT)], Judgment.FAILED, True),
    ],
)
def test_what_excuses_a_mix(others, judgment, is_in_doubt):
    mix, *_ = with_controls([cell(State.OLD_WEB), *others], Investigation())

    assert (mix.judgment, bool(mix.doubt)) == (judgment, is_in_doubt)


@pytest.mark.parametrize(("failures", "expected"), [(6, True), (5, False)])
def test_a_control_must_fail_nearly_as_often(failures, expected):
    assert recurs(cell(State.OLD_WEB), State.OLD_COPIES, [cell(State.OLD_COPIES, failures)]) is expected


@pytest.mark.parametrize(("error", "expected"), [("KeyError: 'total'", True), ("OSError: the lock is held", False)])
def test_a_control_must_crash_with_the_same_error(error, expected):
    def crash(state, text):
        return cell(state, subject=Subject(Aspect.EXIT, "web"), symptom=CRASHED, example=Example(text))

    control = crash(State.OLD_COPIES, error)

    assert recurs(crash(State.OLD_WEB, "KeyError: 'total'"), State.OLD_COPIES, [control]) is expected
