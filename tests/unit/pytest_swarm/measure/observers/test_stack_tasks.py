"""Which services of a stack are watched as long-running."""

from __future__ import annotations

import time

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
