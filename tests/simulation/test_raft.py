"""Raft's guarantees with three real replicas on a simulated clock, over many seeds."""

import logging
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from orchestrator.model.errors import FailedPrecondition
from orchestrator.raft.options import StartMode
from tests.fakes.simulated_raft import SimulatedManagers
from tests.simulation.raft_safety import SafetyChecker, one_leader, quiesce
from tests.simulation.seeds import seeds

SEEDS = seeds(4)


def isolate_leader(managers: SimulatedManagers) -> str:
    """Isolate the leader, wait for a new one to be elected, and return the old leader's name."""
    leader = managers.leaders[0]
    managers.isolate(leader)
    assert managers.run(5.0, lambda: any(name != leader for name in managers.leaders))
    return leader


def history(managers: SimulatedManagers) -> SafetyChecker:
    """Isolate leaders and heal the partitions, some with proposals in flight."""
    rng = random.Random(managers.seed)
    checker = SafetyChecker(managers)
    managers.start_group()
    assert managers.run(5.0, lambda: one_leader(managers))
    for _ in range(2):
        managers.run(rng.uniform(0.2, 1.0))
        isolate_leader(managers)
        managers.run(rng.uniform(0.0, 1.5))
        managers.heal()
        assert managers.run(5.0, lambda: one_leader(managers))
    quiesce(checker)
    return checker


@pytest.mark.parametrize("seed", SEEDS)
def test_acknowledged_changes_survive_isolated_leaders(
    managers: Callable[[int], SimulatedManagers], seed: int, caplog: pytest.LogCaptureFixture
) -> None:
    checker = history(managers(seed))
    assert len(checker.acknowledged) > 10
    assert checker.refused
    assert all(isinstance(error, FailedPrecondition) for error in checker.refused)
    # PySyncObj logs a critical message when it deletes applied entries; see `log_matching`.
    assert not [record for record in caplog.records if record.levelno >= logging.CRITICAL]


def test_same_seed_gives_the_same_history() -> None:
    logs = []
    for _ in range(2):
        simulation = SimulatedManagers(seed=4)
        with simulation.running():
            history(simulation)
        logs.append(simulation.log)
    assert len(logs[0]) > 100
    assert logs[0] == logs[1]


def test_an_isolated_leader_steps_down_soon(managers: Callable[[int], SimulatedManagers]) -> None:
    group = managers(1)
    group.start_group()
    group.run(5.0, lambda: one_leader(group))
    leader = isolate_leader(group)
    assert group.run(1.5, lambda: leader not in group.leaders)


def test_healthy_leader_is_never_deposed(managers: Callable[[int], SimulatedManagers]) -> None:
    group = managers(2)
    checker = SafetyChecker(group)
    checker.stop_proposing()
    group.start_group()
    group.run(60.0)
    assert len(checker.leader_of_term) == 1


@pytest.mark.parametrize("seed", seeds(2))
def test_acknowledged_changes_survive_a_crash_of_all_managers(
    managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path
) -> None:
    group = managers(seed)
    checker = SafetyChecker(group)
    names = group.start_group(directory=tmp_path)
    group.run(5.0, lambda: one_leader(group))
    group.run(1.0)
    for name in names:
        group.kill(name)
    checker.index_of.clear()
    group.start_group(directory=tmp_path)
    assert group.run(5.0, lambda: one_leader(group))
    group.run(0.5)
    quiesce(checker)
    assert len(checker.acknowledged) > 5


def test_manager_that_lost_its_data_receives_a_snapshot(
    managers: Callable[[int], SimulatedManagers], tmp_path: Path
) -> None:
    group = managers(3)
    checker = SafetyChecker(group)
    names = group.start_group(directory=tmp_path)
    group.run(5.0, lambda: one_leader(group))
    group.run(1.0)
    follower = next(name for name in names if name not in group.leaders)
    group.kill(follower)
    group.replicas[group.leaders[0]].forceLogCompaction()
    group.run(1.0)
    new = tmp_path / "new"
    new.mkdir()
    group.start(follower, [name for name in names if name != follower], StartMode.JOINING, new)
    quiesce(checker)
    assert (new / f"{follower}.dump").exists()


def test_log_is_compacted_in_the_tick_that_writes_the_snapshot(
    managers: Callable[[int], SimulatedManagers], tmp_path: Path
) -> None:
    """Otherwise the next tick sends empty messages to a lagging manager, endlessly while the clock is stopped."""
    group = managers(1)
    checker = SafetyChecker(group)
    (name,) = group.start_group(1, tmp_path)
    assert group.run(5.0, lambda: len(checker.acknowledged) > 5)
    leader = group.replicas[name]
    leader.forceLogCompaction()
    leader.doTick()
    assert (tmp_path / f"{name}.dump").exists()
    assert leader.journal[0][1] > 1


def test_joining_manager_starts_no_election(managers: Callable[[int], SimulatedManagers]) -> None:
    group = managers(5)
    checker = SafetyChecker(group)
    founder = group.start("m1:1", [], StartMode.SINGLE)
    assert group.run(0.1, lambda: founder.is_leader)
    joining = group.start("m2:1", ["m1:1"], StartMode.JOINING)
    group.run(10.0)
    assert joining.term == 0
    founder.addNodeToCluster("m2:1", lambda *_: None)
    assert group.run(1.0, lambda: joining.state.index > 0)
    quiesce(checker)
    assert list(checker.leader_of_term.values()) == ["m1:1"]


@pytest.mark.integration
def test_removed_manager_does_not_disrupt_the_leader(managers: Callable[[int], SimulatedManagers]) -> None:
    group = managers(6)
    checker = SafetyChecker(group)
    names = group.start_group()
    group.run(5.0, lambda: one_leader(group))
    leader = group.leaders[0]
    removed = next(name for name in names if name != leader)
    # A leader rejects membership changes until the first entry of its term is committed.
    group.run(0.5)
    group.replicas[leader].removeNodeFromCluster(removed, lambda *_: None)
    assert group.run(1.0, lambda: removed not in group.replicas[leader].peer_ids)
    group.run(10.0)
    assert list(checker.leader_of_term.values()) == [leader]
