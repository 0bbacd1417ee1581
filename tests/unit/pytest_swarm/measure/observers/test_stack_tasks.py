"""Which services of a stack are watched as long-running."""

from __future__ import annotations

import time
from unittest import mock

import pytest

from pytest_swarm.measure.observers.stack_tasks import StackTasks
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm, set_state


@pytest.mark.parametrize(
    ("state", "declared", "delay", "expected"),
    [
        ("complete", [], 0, ["exited"]),
        ("failed", [], 0, ["crashed"]),
        ("complete", ["worker"], 0, []),
        ("complete", [], 5, []),
    ],
    ids=["exits", "crashes", "declared", "completes before the change"],
)
def test_a_service_that_ran_at_the_start_is_long_running(state: str, declared, delay: float, expected) -> None:
    with MemorySwarm() as swarm:
        swarm.add("worker", restart="on-failure", state="complete")
        swarm.api.replace_tasks("worker", "running")
        watch = StackTasks(swarm, "shop", declared, cpu_samples=[])
        watch._poll()
        began = time.time() + delay
        set_state(swarm.api.all_tasks[-1], state, age=-1)
        watch.stop()
        watch.start()

        audit = watch.audit(began, [])

    assert [each.how for each in audit.failures] == expected
    assert (bool(audit.watched), audit.failing_before) == (bool(expected), ())


@pytest.mark.parametrize(("state", "while_down"), [("starting", ("db",)), ("running", ())])
def test_a_crash_notes_the_service_that_has_not_run_since_it_lost_its_node(state: str, while_down: tuple) -> None:
    with MemorySwarm() as swarm:
        swarm.add("db")
        swarm.add("web")
        db, web = swarm.api.all_tasks
        watch = StackTasks(swarm, "shop", [], cpu_samples=[])
        watch._poll()
        began = time.time()
        db["Status"] |= {
            "State": "pending",
            "Err": "no suitable node (scheduling constraints not satisfied on 3 nodes)",
        }
        watch._poll()
        db["Status"] |= {"State": state, "Err": ""}
        set_state(web, "failed", age=-1)
        watch.stop()
        watch.start()

        (failure,) = watch.audit(began, []).failures

    assert failure.while_down == while_down


def failure_of_web(swarm):
    watch = StackTasks(swarm, "shop", [], cpu_samples=[])
    began = time.time()
    set_state(next(task for task in swarm.api.all_tasks if task["ServiceID"] == "web"), "failed", age=-1)
    watch.stop()
    watch.start()
    (failure,) = watch.audit(began, []).failures
    return failure


@pytest.mark.parametrize(
    ("old", "image", "new", "age", "while_down"),
    [
        ("running", "shop:1", "ready", 0, ("db",)),
        ("shutdown", "shop:1", "starting", 0, ("db",)),
        ("shutdown", "shop:1", "running", -2, ("db",)),
        ("shutdown", "shop:1", "running", 10, ()),
        ("shutdown", "shop:2", "starting", 0, ()),
    ],
    ids=["stops", "starts", "is back before the poll", "was back long before", "is updated"],
)
def test_a_crash_notes_the_service_that_was_moving(old: str, image: str, new: str, age: float, while_down) -> None:
    with MemorySwarm() as swarm:
        swarm.add("web")
        swarm.add("db")
        swarm.api.replace_tasks("db", new)
        _, stopped, replacement = swarm.api.all_tasks
        set_state(stopped, old)
        set_state(replacement, new, age)
        stopped["DesiredState"], replacement["DesiredState"] = "shutdown", "running"
        replacement["Spec"] = {**stopped["Spec"], "ContainerSpec": {"Image": image}}

        assert failure_of_web(swarm).while_down == while_down


@pytest.mark.parametrize(
    ("is_recorded", "limit", "ending"),
    [(True, 384 * 2**20, "a memory limit of 384 MiB"), (True, 0, "no memory limit"), (False, 2**20, "")],
)
def test_only_the_engines_record_shows_a_lack_of_memory(is_recorded: bool, limit: int, ending: str) -> None:
    node = mock.Mock(is_down=False)
    node.client.api.containers.return_value = [{"Id": "a"}]
    state = {"Running": False, "ExitCode": 137, "OOMKilled": is_recorded}
    node.client.api.inspect_container.return_value = {"State": state, "HostConfig": {"Memory": limit}}
    with MemorySwarm() as swarm:
        swarm.nodes = [node]
        swarm.add("web")

        assert failure_of_web(swarm).lack_of_memory.rpartition(" with ")[2] == ending
