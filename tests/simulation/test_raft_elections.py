"""Elections: a healthy leader is stable, a dead one is replaced quickly, and a leaving one transfers leadership."""

from collections.abc import Callable

import pytest

from orchestrator.raft.replica import BARRIER
from tests.fakes.simulated_raft import SimulatedManagers
from tests.simulation.raft_safety import SafetyChecker, one_leader
from tests.simulation.seeds import seeds

Managers = Callable[[int], SimulatedManagers]

FAILOVER_SECONDS_MAX = 0.7
"""In simulated time. Failover does not wait for an election timeout unless the vote is split."""


def start_with_leader(managers: SimulatedManagers, size: int = 3) -> tuple[str, list[str]]:
    """Start a group and wait until the leader's first entry is committed; return the leader and the followers."""
    names = managers.start_group(size)
    assert managers.run(5.0, lambda: one_leader(managers))
    managers.run(1.0)
    leader = managers.leaders[0]
    return leader, [name for name in names if name != leader]


def assert_stable_leader(managers: SimulatedManagers, leader: str, seconds: float = 10.0) -> None:
    """Advance the clock, and assert that neither the leader nor the term changes."""
    term = managers.replicas[leader].term
    assert not managers.run(seconds, lambda: managers.leaders != [leader])
    assert managers.replicas[leader].term == term


@pytest.mark.parametrize("seed", seeds(1))
def test_isolated_follower_does_not_depose_the_leader(managers: Managers, seed: int) -> None:
    group = managers(seed)
    leader, followers = start_with_leader(group)
    group.isolate(followers[0])
    assert_stable_leader(group, leader)
    group.heal()
    assert_stable_leader(group, leader)


@pytest.mark.parametrize("seed", seeds(1))
def test_follower_that_receives_nothing_does_not_depose_the_leader(managers: Managers, seed: int) -> None:
    group = managers(seed)
    leader, followers = start_with_leader(group)
    group.block(leader, followers[0])
    assert_stable_leader(group, leader)
    group.heal()
    assert_stable_leader(group, leader)


@pytest.mark.parametrize("seed", seeds(1))
def test_broken_connection_does_not_depose_the_leader(managers: Managers, seed: int) -> None:
    group = managers(seed)
    leader, followers = start_with_leader(group)
    for _ in range(5):
        group.sever(leader, followers[0])
        assert_stable_leader(group, leader, 1.0)
        group.heal()
        assert_stable_leader(group, leader, 1.0)


@pytest.mark.parametrize("seed", seeds(1))
def test_deposed_leader_does_not_forward_proposals(managers: Managers, seed: int) -> None:
    group = managers(seed)
    leader, _ = start_with_leader(group)
    group.pause(leader)
    assert group.run(5.0, lambda: any(name != leader for name in group.leaders))
    group.resume(leader)
    assert group.run(5.0, lambda: group.leaders != [leader] and one_leader(group))
    group.run(1.0)
    deposed = group.replicas[leader]
    before = [replica.last_entry for replica in group.replicas.values()]
    deposed.apply_batch(BARRIER)
    deposed.removeNodeFromCluster(group.replicas[group.leaders[0]].selfNode)
    group.run(2.0)
    assert [replica.last_entry for replica in group.replicas.values()] == before


@pytest.mark.parametrize("seed", seeds(1))
def test_leader_that_receives_no_responses_is_replaced(managers: Managers, seed: int) -> None:
    group = managers(seed)
    leader, followers = start_with_leader(group)
    for follower in followers:
        group.block(follower, leader)
    assert group.run(4.0, lambda: any(name != leader for name in group.leaders))


@pytest.mark.parametrize("seed", seeds(4))
def test_a_dead_leader_is_replaced_soon(managers: Managers, seed: int) -> None:
    group = managers(seed)
    leader, _ = start_with_leader(group, 3 if seed % 2 else 5)
    group.kill(leader)
    died_at = group.now
    assert group.run(FAILOVER_SECONDS_MAX, lambda: one_leader(group)), f"seed {seed}"
    assert group.now - died_at <= FAILOVER_SECONDS_MAX


@pytest.mark.parametrize("seed", seeds(1))
def test_leadership_transfer_is_immediate(managers: Managers, seed: int) -> None:
    group = managers(seed)
    leader, followers = start_with_leader(group)
    group.replicas[leader].transferLeadership()
    assert group.run(0.3, lambda: len(group.leaders) == 1 and group.leaders[0] in followers)


def test_manager_with_a_higher_term_can_rejoin(managers: Managers) -> None:
    """The manager won a pre-vote and was then isolated, so the leader must adopt its higher term."""
    group = managers(3)
    checker = SafetyChecker(group)
    leader, followers = start_with_leader(group)
    group.isolate(followers[0])
    group.replicas[followers[0]].become_follower(group.replicas[leader].term + 5)
    group.heal()
    assert group.run(5.0, lambda: one_leader(group) and len({each.term for each in group.replicas.values()}) == 1)
    group.run(1.0)
    checker.stop_proposing()
    assert group.run(5.0, checker.has_converged)


def test_isolated_leader_rejects_reads(managers: Managers) -> None:
    group = managers(4)
    leader, followers = start_with_leader(group)
    read_indexes: dict[str, list[int | None]] = {name: [] for name in (leader, *followers)}
    group.isolate(leader)
    for name in read_indexes:
        group.replicas[name].reads.request(read_indexes[name].append)
    group.run(3.0)
    assert read_indexes[leader] == [None]
    for name in followers:
        group.replicas[name].reads.request(read_indexes[name].append)
    assert group.run(1.0, lambda: all(read_indexes[name][-1:] not in ([], [None]) for name in followers))
