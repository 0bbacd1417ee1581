"""The cluster clock advances steadily across wall clock jumps and leader changes."""

from collections.abc import Callable

import pytest

from orchestrator.raft.options import StartMode
from tests.fakes.simulated_raft import SimulatedManagers
from tests.simulation.raft_safety import one_leader
from tests.simulation.test_raft_elections import start_with_leader

HOUR = 3600.0
TOLERANCE = 1.0
"""The tolerance in seconds: the message latency plus a twentieth of a test's duration."""

Managers = Callable[[int], SimulatedManagers]


def clock_error(group: SimulatedManagers, name: str) -> float:
    """The absolute error of the manager's cluster clock."""
    return abs(group.replicas[name].options.clock.now() - group.now)


@pytest.mark.parametrize("step", [HOUR, -HOUR])
def test_clock_jump_on_the_leader_affects_neither_it_nor_its_successor(managers: Managers, step: float) -> None:
    group = managers(1)
    leader, others = start_with_leader(group)
    group.skews[leader] = step
    group.run(5.0)
    assert max(clock_error(group, name) for name in group.replicas) < TOLERANCE
    group.kill(leader)
    assert group.run(5.0, lambda: one_leader(group))
    assert clock_error(group, group.leaders[0]) < TOLERANCE
    group.run(5.0)
    assert max(clock_error(group, name) for name in others) < TOLERANCE


@pytest.mark.parametrize("step", [HOUR, -HOUR])
def test_successor_with_a_wrong_clock_continues_the_cluster_time(managers: Managers, step: float) -> None:
    group = managers(2)
    leader, others = start_with_leader(group)
    for name in others:
        group.skews[name] = step
        # The manager starts from its own clock, then synchronizes with the leader.
        group.kill(name)
        group.start(name, [other for other in (leader, *others) if other != name], StartMode.RESTARTING)
        assert clock_error(group, name) == HOUR
        group.run(2.0)
    group.kill(leader)
    assert group.run(5.0, lambda: one_leader(group))
    assert clock_error(group, group.leaders[0]) < TOLERANCE
