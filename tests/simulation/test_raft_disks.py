"""Disks that take seconds to sync cause no leader change, and nothing is acknowledged before it is synced."""

import random
from collections.abc import Callable

import pytest

from orchestrator.raft.background_journal import BackgroundJournal
from orchestrator.raft.options import StartMode
from tests.fakes.simulated_raft import SimulatedManagers
from tests.simulation.raft_safety import SafetyChecker, one_leader, quiesce
from tests.simulation.seeds import seeds

Managers = Callable[[int], SimulatedManagers]

SLOW_SYNC_S = 3.0
"""The sync latency in seconds: several times the stall after which a leader is deposed."""


def start_with_leader(group: SimulatedManagers) -> tuple[SafetyChecker, str, list[str]]:
    """Start a group and wait for its election; return the checker, the leader and the followers."""
    checker = SafetyChecker(group)
    names = group.start_group()
    assert group.run(5.0, lambda: one_leader(group))
    group.run(1.0)
    leader = group.leaders[0]
    return checker, leader, [name for name in names if name != leader]


@pytest.mark.integration
@pytest.mark.parametrize("seed", seeds(1))
@pytest.mark.parametrize(
    "slow",
    [
        (0,),
        pytest.param((1,), marks=pytest.mark.weekly),
        pytest.param((1, 2), marks=pytest.mark.weekly),
        pytest.param((0, 1), marks=pytest.mark.weekly),
        (0, 1, 2),
    ],
    ids=str,
)
def test_slow_disk_causes_no_leader_change(managers: Managers, seed: int, slow: tuple[int, ...]) -> None:
    """Manager 0 is the leader. Any two disks form a quorum."""
    group = managers(seed)
    checker, leader, others = start_with_leader(group)
    before = len(checker.acknowledged)
    for number in slow:
        group.sync_times[(leader, *others)[number]] = SLOW_SYNC_S
    group.run(4 * SLOW_SYNC_S)
    assert list(checker.leader_of_term.values()) == [leader]
    assert len(checker.acknowledged) > before + (100 if len(slow) == 1 else 0)
    group.sync_times.clear()
    group.run(SLOW_SYNC_S)
    quiesce(checker)


@pytest.mark.parametrize("seed", seeds(1))
def test_managers_with_slow_disks_elect_a_leader(managers: Managers, seed: int) -> None:
    """The election succeeds although persisting a vote takes longer than the election timeout."""
    group = managers(seed)
    checker, leader, others = start_with_leader(group)
    group.sync_times.update(dict.fromkeys((leader, *others), SLOW_SYNC_S))
    group.kill(leader)
    checker.forget(leader)
    assert group.run(5 * SLOW_SYNC_S, lambda: bool(group.leaders))
    group.sync_times.clear()
    group.run(SLOW_SYNC_S)
    group.start(leader, others, StartMode.RESTARTING)
    quiesce(checker)


def run_slow_disks_and_crashes(group: SimulatedManagers) -> SafetyChecker:
    """Vary the disk latencies, and occasionally crash one or all managers, which lose their unsynced writes."""
    rng = random.Random(group.seed)
    checker, leader, others = start_with_leader(group)
    names = [leader, *others]
    for _ in range(10):
        group.sync_times = {name: rng.choice((0.0, 0.01, 0.3, 2.0)) for name in names}
        group.run(rng.uniform(0.1, 3.0))
        for name in rng.sample(names, rng.choice((0, 1, 1, 3))):
            group.kill(name)
            checker.forget(name)
        group.now += rng.uniform(0.0, 0.3)
        for name in names:
            if name not in group.replicas:
                group.start(name, [other for other in names if other != name], StartMode.RESTARTING)
    group.sync_times.clear()
    assert group.run(10.0, lambda: one_leader(group))
    group.run(3.0)
    quiesce(checker)
    return checker


@pytest.mark.integration
@pytest.mark.parametrize("seed", seeds(1))
def test_acknowledged_changes_survive_slow_disks_and_power_loss(managers: Managers, seed: int) -> None:
    assert run_slow_disks_and_crashes(managers(seed)).acknowledged


def run_from(first: int, managers: Managers) -> None:
    for seed in range(first, first + 100):
        run_slow_disks_and_crashes(managers(seed))


@pytest.mark.soak
@pytest.mark.parametrize(("unsynced", "first"), [("entries", 0), ("votes", 25)])
def test_acknowledgement_before_sync_is_detected(
    unsynced: str, first: int, managers: Managers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first seed exposes the bug; if a code change alters its history, the following seeds are tried."""
    sync = BackgroundJournal.sync

    def report_synced_early(journal: BackgroundJournal) -> None:
        sync(journal)
        if unsynced == "votes" and not journal.is_vote_durable:
            journal.durable_seq = journal._vote_seq
        if unsynced == "entries":
            journal.durable_seq, journal.durable_index = journal.write_seq, journal[-1][1]

    monkeypatch.setattr(BackgroundJournal, "sync", report_synced_early)
    with pytest.raises(AssertionError):
        run_from(first, managers)
