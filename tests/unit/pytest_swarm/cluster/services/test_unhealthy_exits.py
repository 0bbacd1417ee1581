"""A task that Docker stopped as unhealthy has failed, whatever its exit code."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.cluster.services.unhealthy_exits import UnhealthyExits

GAVE_UP = {"Status": "unhealthy", "FailingStreak": 3}


def states_seen(health: object, states: list[str], restart: str = "any") -> list[str]:
    """Poll a task in each of these states. `health` is that of its container."""
    api = SimpleNamespace(inspect_container=lambda _: {"Config": {}, "State": {"Health": health}})
    node = SimpleNamespace(is_down=False, client=SimpleNamespace(api=api))
    cluster: Any = SimpleNamespace(engine=SimpleNamespace(name="docker"), node_of=lambda _: node)
    service = {"Spec": {"Mode": {"Replicated": {}}, "TaskTemplate": {"RestartPolicy": {"Condition": restart}}}}
    polls = [[{"ID": "t", "Status": {"State": state, "ContainerStatus": {"ContainerID": "c"}}}] for state in states]
    exits = UnhealthyExits(cluster)
    return [exits.as_failed(service, tasks)[0]["Status"]["State"] for tasks in polls]


def test_a_task_that_used_up_its_retries_neither_runs_nor_completes() -> None:
    assert states_seen(GAVE_UP, ["starting", "running", "complete"]) == ["starting", "failed", "failed"]


@pytest.mark.parametrize(
    ("health", "restart"), [({**GAVE_UP, "FailingStreak": 1}, "any"), (None, "any"), (GAVE_UP, "on-failure")]
)
def test_any_other_task_keeps_its_state(health: object, restart: str) -> None:
    states = ["starting", "running", "complete"]

    assert states_seen(health, states, restart) == states
