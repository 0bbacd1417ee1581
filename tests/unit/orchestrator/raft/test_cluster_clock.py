"""One manager's view of cluster time."""

import pytest

from orchestrator.raft.cluster_clock import SLEW, ClusterClock


class Machine:
    """A machine whose wall clock can be stepped independently of its monotonic clock."""

    def __init__(self) -> None:
        self.elapsed = 100.0
        self.offset = 0.0
        self.clock = ClusterClock(lambda: 1_000_000.0 + self.elapsed + self.offset, lambda: self.elapsed)

    def advance(self, seconds: float) -> float:
        """Advance both clocks; returns the elapsed cluster time."""
        before = self.clock.now()
        self.elapsed += seconds
        return self.clock.now() - before


def test_follows_the_wall_clock_without_a_leader() -> None:
    machine = Machine()
    assert machine.clock.now() == 1_000_100.0
    assert machine.advance(5.0) == pytest.approx(5.0)


@pytest.mark.parametrize("step", [3600.0, -3600.0])
def test_wall_clock_step_is_slewed(step: float) -> None:
    machine = Machine()
    machine.offset = step
    assert machine.advance(0.0) == 0.0
    assert machine.advance(60.0) == pytest.approx(60.0, rel=SLEW)
    # Cluster time eventually converges to the wall clock.
    machine.advance(3600.0 / SLEW)
    assert machine.clock.now() == pytest.approx(1_000_000.0 + machine.elapsed + step)


def test_slewing_stops_when_the_offset_is_corrected() -> None:
    machine = Machine()
    machine.offset = 1.0
    assert machine.advance(1.0 / SLEW) == pytest.approx(1.0 / SLEW + 1.0)
    assert machine.advance(10.0) == pytest.approx(10.0)


def test_leader_time_is_adopted_forward_and_backward() -> None:
    machine = Machine()
    for time in (2_000_000.0, 5.0):
        machine.clock.set(time)
        assert machine.clock.now() == time
        assert machine.advance(1.0) == pytest.approx(1.0, rel=1.01 * SLEW)


def test_time_is_never_before_a_committed_timestamp() -> None:
    machine = Machine()
    machine.clock.advance_to(5.0)
    assert machine.clock.now() == 1_000_100.0
    machine.clock.advance_to(1_000_900.0)
    assert machine.clock.now() == 1_000_900.0
