"""The one polling loop."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until


class Clock:
    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


def test_returns_the_value_once_it_is_there() -> None:
    clock = Clock()
    results: Iterator[Done[str] | NotYet] = iter([NotYet("one"), NotYet("two"), Done("here")])

    value = wait_until(lambda: next(results), what="it", timeout=10, interval=0.5, clock=clock, sleep=clock.sleep)

    assert (value, clock.now) == ("here", 1.0)


def test_a_timeout_reports_the_last_reason() -> None:
    clock = Clock()

    with pytest.raises(DeadlineExceeded, match=r"^timed out after 3 s waiting for 4 nodes; last seen: 2 are ready$"):
        wait_until(lambda: NotYet("2 are ready"), what="4 nodes", timeout=3, clock=clock, sleep=clock.sleep)


def test_a_condition_is_tried_once_even_with_a_zero_timeout() -> None:
    assert wait_until(lambda: Done(1), what="it", timeout=0) == 1


def test_an_obstacle_ends_the_wait_as_a_deadline_would() -> None:
    clock = Clock()

    def obstacle(seconds_left: float) -> str:
        return "there is no quorum" if seconds_left <= 8 else ""

    with pytest.raises(DeadlineExceeded, match=r"^stopped waiting for a leader: there is no quorum$"):
        wait_until(
            lambda: NotYet("none"),
            what="a leader",
            timeout=10,
            interval=1,
            obstacle=obstacle,
            clock=clock,
            sleep=clock.sleep,
        )

    assert clock.now == 2
