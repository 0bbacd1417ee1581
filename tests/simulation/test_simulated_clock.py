"""The simulated clock."""

import pytest

from tests.fakes.simulated_clock import SimulatedClock
from tests.simulation.histories import History


def test_events_run_in_time_order_then_scheduling_order() -> None:
    clock = SimulatedClock(start=0.0)
    seen: list[tuple[float, str]] = []
    clock.call_later(2.0, lambda: seen.append((clock.now, "late")))
    clock.call_later(1.0, lambda: seen.append((clock.now, "first")))
    clock.call_at(1.0, lambda: seen.append((clock.now, "second")))
    clock.run_until(1.5)
    assert (seen, clock.now) == ([(1.0, "first"), (1.0, "second")], 1.5)
    clock.run_until(3.0)
    assert seen[-1] == (2.0, "late")


@pytest.mark.integration
def test_same_seed_gives_the_same_history() -> None:
    first, second = History(5), History(5)
    assert first.run() == second.run()
    assert first.cluster.invariants.log == second.cluster.invariants.log
