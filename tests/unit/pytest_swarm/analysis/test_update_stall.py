"""The leader is lost at 10 s, and the next one is elected at 11 s."""

from __future__ import annotations

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.analysis.update_stall import stall_seconds


def stall_of(*steps: tuple[float, str, str, str]) -> float:
    transitions = [Transition(time, task, 1, "n2", state, desired) for time, task, state, desired in steps]
    return stall_seconds(10, 11, [Transition(0, "old", 1, "n2", "running", "running"), *transitions], ended=100)


def test_the_wait_for_the_dead_node_counts_but_no_later_delay() -> None:
    withdrawn = (10.9, "old", "running", "shutdown")
    stopped = (22, "old", "shutdown", "shutdown")

    assert stall_of(withdrawn, stopped, (80, "new", "ready", "ready")) == 12


def test_a_slow_start_counts_only_until_the_election() -> None:
    assert stall_of((9, "new", "starting", "running"), (35, "new", "running", "running")) == 1


def test_a_start_that_died_with_the_leader_counts() -> None:
    assert stall_of((9, "new", "starting", "running"), (22, "new", "starting", "shutdown")) == 12
