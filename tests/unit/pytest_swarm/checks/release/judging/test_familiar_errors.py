"""An error that the old version has logged too leaves nothing untested."""

from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Judgment, Row, Subject, Weight, failure
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.judge import judge

LOG = Subject(Aspect.LOG, "web")


def judgments_of_the_mix(*control):
    rows = [Row(State.OLD, LOG, attempts=1), *control]
    for state in (State.AFTER_LOAD, State.OLD_WORKERS):
        rows += [Row(state, LOG, attempts=1), failure(state, LOG, "usual 1", Example(), Weight.HINT)]
    return {cell.judgment for cell in judge(rows) if cell.state is State.OLD_WORKERS}


def test_a_mix_passes_with_a_familiar_error_that_also_followed_the_load():
    assert judgments_of_the_mix(failure(State.OLD, LOG, "usual 1", Example())) == {Judgment.PASSED}


def test_an_error_that_began_after_the_load_says_nothing_about_a_mix():
    assert judgments_of_the_mix() == {Judgment.UNTESTED}
