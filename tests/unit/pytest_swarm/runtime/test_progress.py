"""What `--durations` gets: every step once, in start order, whatever its outcome."""

from __future__ import annotations

import itertools

import pytest

from pytest_swarm.runtime.progress import Durations, Step


def test_concurrent_steps_are_listed_in_start_order() -> None:
    ticks = itertools.count()
    durations = Durations(clock=lambda: float(next(ticks)))

    with pytest.raises(KeyError), durations.of("boot"), durations.of("images"):
        raise KeyError

    assert durations.steps == (Step("boot", 3.0), Step("images", 1.0))
    assert str(durations.steps[0]) == "3.00s boot"
