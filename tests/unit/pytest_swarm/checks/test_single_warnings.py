"""What both the load and the sweeps observe gets one warning."""

import dataclasses

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import Aspect, Cell, Example, Judgment, Subject
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit, SweepFinding
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.responses.changes import Change
from pytest_swarm.analysis.responses.differences import Difference, DifferenceCode
from pytest_swarm.checks.locustfile.task_errors import raised_only_after_losses
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import verdict_of
from swarm_loadgen.user_file.reports import TaskError
from tests.unit.pytest_swarm.rollouts import revised
from tests.unit.pytest_swarm.verdict.releases import crash, release


def suspect(aspect: Aspect, state: State) -> Audits:
    cell = Cell(state=state, subject=Subject(aspect, "GET /grants"), judgment=Judgment.SUSPECT, failures=3)
    return Audits(sweeps=SweepAudit(cells=(cell,), suspects=(cell,)))


@pytest.mark.parametrize(
    ("path", "code", "count"),
    [
        ("/grants", DifferenceCode.MISSING_KEYS, 1),
        ("/users", DifferenceCode.MISSING_KEYS, 2),
        ("/grants", DifferenceCode.COOKIE, 2),
    ],
)
def test_a_new_shape_has_one_warning_and_any_other_change_its_own(path, code, count):
    run = release(suspect(Aspect.SHAPE, State.NEW))
    ledger = dataclasses.replace(run.ledger, changes=(Change(path, Difference(code, ("id",)), 3, 0.0, True),))
    run = dataclasses.replace(run, ledger=ledger, findings=tuple(run.audits.sweeps.findings()))

    assert len(verdict_of(run, KEYWORDS)[0].warnings) == count


def test_a_wait_for_the_migration_has_one_warning():
    stall = Code.STALLED_DURING_MIGRATION(route="GET /grants", seconds=7.0, usual="", event="", others="", advice="")

    def kinds(state, *of_load):
        return [finding.kind for finding in suspect(Aspect.LATENCY, state).findings(of_load)]

    assert kinds(State.MIGRATION, stall) == [stall.kind]
    assert kinds(State.MIGRATION) == [SweepFinding.USERS_WAITED]
    assert kinds(State.UPDATE, stall) == [stall.kind, SweepFinding.USERS_WAITED]


@pytest.mark.parametrize(("logged", "count"), [("KeyError: 'order 4711'", 0), ("OSError: disk full", 1)])
def test_an_error_that_a_problem_quotes_has_no_warning(logged, count):
    subject = Subject(Aspect.LOG, "worker")
    cell = Cell(state=State.NEW, subject=subject, judgment=Judgment.SUSPECT, failures=1, example=Example(logged))
    crashed = Audits(services=crash("worker", "shop:1", "during the update", "KeyError: 'order 4711'"))

    assert len(revised(crashed.merged(Audits(sweeps=SweepAudit(suspects=(cell,))))).findings(())) == count


def test_only_an_exception_that_always_follows_a_lost_request_belongs_to_that_loss():
    def error(location, *, follows_failure):
        return TaskError(0.0, location, "", "KeyError", "", "", follows_failure)

    errors = [error(location, follows_failure=True) for location in ("f.py:1", "f.py:2")]

    assert raised_only_after_losses([*errors, error("f.py:2", follows_failure=False)]) == {"f.py:1"}
