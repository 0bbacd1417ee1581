"""The lifetime of a task follows from its observed transitions."""

from __future__ import annotations

import math

import pytest

from pytest_swarm.analysis.task_lifetimes import TaskLifetime, Transition, lifetimes_of


def test_a_task_lives_from_its_first_running_to_its_end() -> None:
    states = [(1.0, "a", "starting"), (2.0, "a", "running"), (3.0, "b", "running"), (5.0, "a", "shutdown")]
    changes = [Transition(time, task, 1, "n1", state, "running") for time, task, state in states]

    assert lifetimes_of(changes) == (TaskLifetime(1, 2.0, 5.0), TaskLifetime(1, 3.0, math.inf))


@pytest.mark.parametrize(
    ("states", "has_failed"),
    [
        ([("running", "running"), ("failed", "running")], True),
        # Its successor appears before the next poll.
        ([("running", "running"), ("failed", "shutdown")], True),
        ([("running", "running"), ("complete", "shutdown")], True),
        ([("running", "running"), ("running", "shutdown"), ("failed", "shutdown")], False),
        ([("running", "running"), ("shutdown", "shutdown")], False),
    ],
)
def test_a_task_that_ended_while_its_desired_state_was_running_has_failed(
    states: list[tuple[str, str]], has_failed: bool
) -> None:
    changes = [Transition(time, "a", 1, "n1", *each) for time, each in enumerate(states)]

    (life,) = lifetimes_of(changes)

    assert life.has_failed is has_failed
