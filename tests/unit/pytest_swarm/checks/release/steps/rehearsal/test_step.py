"""The next release is rehearsed where that can show something, and is otherwise reported as untested."""

from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm.analysis.audits.release.observations import Weight
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.steps.rehearsal import step
from pytest_swarm.checks.release.steps.rehearsal.step import RehearsalStep
from pytest_swarm.checks.release.steps.step import TURNED_OFF
from pytest_swarm.stack.client.versions import CopyFailed

ENABLED = Fake(is_turned_off=False)


@pytest.fixture
def rehearse(monkeypatch):
    def run(*, shutdown=ENABLED, reached=(State.NEW,), added=(), why_untested=None, error=None, **planned):
        """Return whether the rehearsal began, the obstacle in its audit, and the rows of the table."""
        rehearser = Fake(**{"tasks": ["Agent.list"], "servers": ["web"], **planned})
        rehearser.run = mock.Mock(side_effect=error)
        rehearser.results = lambda obstacle: [obstacle]
        monkeypatch.setattr(step, "Rehearser", lambda *_: rehearser)
        swept = mock.MagicMock(reason_of=str)
        swept.stack = mock.MagicMock(shutdown=shutdown, table=[], why_untested=lambda _: why_untested)
        swept.stack.release = Fake(added=added, services=["web"])
        swept.stack.timeline.reached = reached
        rehearsal = RehearsalStep(swept)
        rehearsal.run()
        audit = rehearsal.audits().rehearsal
        return rehearser.run.called, audit.services if audit else (), swept.stack.table

    return run


def test_a_server_with_a_passing_task_is_rehearsed(rehearse):
    assert rehearse() == (True, (None,), [])


@pytest.mark.parametrize("settings", [{"shutdown": None}, {"reached": [State.MIGRATED]}, {"servers": []}])
def test_a_rehearsal_that_is_not_due_leaves_no_gap(rehearse, settings):
    assert rehearse(**settings) == (False, (), [])


@pytest.mark.parametrize(
    ("settings", "obstacle"),
    [
        ({"tasks": []}, "each Locust task has already failed for some users of the new version"),
        ({"tasks": [], "shutdown": Fake(is_turned_off=True)}, TURNED_OFF),
        ({"added": ["api"]}, "the rollback has removed api"),
        ({"why_untested": "a node is down"}, "a node is down"),
    ],
)
def test_the_audit_names_the_obstacle(rehearse, settings, obstacle):
    assert rehearse(**settings) == (False, (obstacle,), [])


def test_an_error_is_a_gap_and_no_result(rehearse):
    _, results, (row,) = rehearse(error=CopyFailed("no copy"))

    assert (results, row.weight, row.example.text) == ((), Weight.GAP, "the next release was not rehearsed: no copy")
