"""A new task is recorded with the policy that created it."""

from __future__ import annotations

from typing import Any
from unittest import mock

from docker.errors import APIError

from pytest_swarm.analysis.causes.hidden_losses import NewTask
from pytest_swarm.measure.observers.new_tasks import NewTasks

START_FIRST = {"Order": "start-first", "Parallelism": 1}
AT_ONCE = {"Order": "stop-first", "Parallelism": 2}


def at(second: float) -> str:
    return f"2030-01-01T00:00:{second:06.3f}Z"


def task(name: str, state: str = "running", slot: int = 1) -> dict[str, Any]:
    """The first letter of its name is its version."""
    return {
        "ID": name,
        "Slot": slot,
        "CreatedAt": at(10),
        "Spec": {"ContainerSpec": {"Image": name[0]}},
        "DesiredState": "running",
        "Status": {"State": state},
    }


def service(policy: dict[str, Any], state: str = "", **status: str) -> dict[str, Any]:
    return {"Spec": {"UpdateConfig": policy}, "UpdateStatus": {"State": state, **status}}


OLD = [task("a1"), task("a2", slot=2)]


def following(*states: dict[str, Any] | Exception) -> NewTasks:
    new = NewTasks(mock.Mock(side_effect=states), service(START_FIRST))
    new.on_tasks(OLD)
    return new


def test_a_task_outside_an_update_has_no_policy() -> None:
    new = following(service(START_FIRST))

    for _ in range(2):
        new.on_tasks([*OLD, task("a3", slot=3)])

    assert new.tasks == [NewTask("a3", 3)]
    assert new.policy.order == "start-first"


def test_the_policy_is_that_of_the_release_despite_its_hold_and_its_rollback() -> None:
    held = {**AT_ONCE, "Parallelism": 1}
    new = following(*(service(policy, "updating") for policy in (held, AT_ONCE, START_FIRST)))

    for added in (task("b1"), task("b2", slot=2), task("a3")):
        new.on_tasks([*OLD, added])

    assert [each.stops_all_replicas for each in new.tasks] == [False, True, False]
    assert (new.policy.order, new.policy.parallelism) == ("stop-first", 2)


def test_a_rollback_has_its_own_policy() -> None:
    state = service(START_FIRST, "rollback_started")
    state["Spec"]["RollbackConfig"] = AT_ONCE
    new = following(state)

    new.on_tasks([*OLD, task("b1")])

    assert (new.tasks, new.policy.order) == ([NewTask("b1", 2, "rollback_config", "stop-first", 2)], "start-first")


def test_an_update_is_recognised_after_a_failed_lookup_and_its_own_end() -> None:
    new = following(APIError("no leader"), service(AT_ONCE, "completed", StartedAt=at(9), CompletedAt=at(11)))

    new.on_tasks([*OLD, task("b1")])
    new.on_tasks([*OLD, task("b1")])

    assert new.tasks == [NewTask("b1", 2, "update_config", "stop-first", 2)]


def test_a_change_may_begin_before_the_first_poll() -> None:
    new = NewTasks(lambda: service(AT_ONCE, "updating"), service(START_FIRST))

    new.on_tasks([*OLD, task("a0", "failed"), task("b1", "preparing")])

    assert [each.task for each in new.tasks] == ["b1"]
