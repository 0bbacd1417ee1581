"""Several steps disturb an update, with changes that do not wait."""

from unittest import mock

import pytest

from pytest_swarm import BadArgument, OperationFailed, Steps
from tests.unit.pytest_swarm.rolling_swarm import BROKEN, RollingSwarm

OLD = ("shop:1", "running")
NEW = ("shop:2", "running")


@pytest.fixture
def web(monkeypatch):
    monkeypatch.setattr("pytest_swarm.cluster.services.waits._POLL_SECONDS", 0.0)
    monkeypatch.setattr("pytest_swarm.cluster.services.convergence._TASK_POLL_SECONDS", 0.0)
    with RollingSwarm() as memory:
        yield memory.add("web", replicas=2)


def slots(web):
    return web.cluster.api.wanted("web")


def names(web):
    return [operation.name for operation in web.cluster.operations]


def test_the_steps_are_taken_in_turn_with_their_pauses(web, monkeypatch):
    taken = []
    monkeypatch.setattr("pytest_swarm.cluster.services.steps.time", mock.Mock(sleep=taken.append))

    web.update("shop:2", during=Steps("2s", lambda: taken.append("first"), 0.5, lambda: taken.append("second")))

    assert taken == [2, "first", 0.5, "second"]


def test_changes_that_do_not_wait_overlap_the_update(web):
    seen = []
    steps = Steps(
        lambda: web.scale(3, wait=False),
        lambda: web.update(labels={"team": "shop"}, wait=False),
        lambda: seen.extend(slots(web)),
    )

    update = web.update("shop:2", during=steps)

    assert OLD in seen
    assert slots(web) == [NEW] * 3
    assert names(web) == ["scale 2 to 3", "change of labels", "update"]
    assert not update.is_superseded


def test_an_update_waits_for_the_rollback_that_did_not_wait(web):
    update = web.update("shop:2", during=lambda: web.rollback(wait=False), when="between-batches")

    assert update.is_superseded
    assert slots(web) == [OLD] * 2
    assert web.inspect()["UpdateStatus"]["State"] == "rollback_completed"


def test_a_test_can_wait_later(web):
    assert web.update("shop:2", wait=False).seconds == 0
    assert slots(web) == [OLD] * 2

    web.wait_converged()

    assert slots(web) == [NEW] * 2


def test_an_update_that_may_fail_waits_for_its_automatic_rollback(web):
    update = web.update(BROKEN, failure_action="rollback", during=Steps(may_fail=True))

    assert update.has_failed
    assert slots(web) == [OLD] * 2


@pytest.mark.parametrize(("may_fail", "when"), [(False, "submitted"), (True, "between-batches")])
def test_a_failure_raises_unless_it_may_follow_from_the_steps(web, may_fail, when):
    with pytest.raises(OperationFailed):
        web.update(BROKEN, during=Steps(may_fail=may_fail), when=when)


def test_wrong_arguments(web):
    with pytest.raises(BadArgument, match="steps"):
        Steps("soon")
    with pytest.raises(BadArgument, match="remove wait=False"):
        web.update("shop:2", during=Steps(), wait=False)
