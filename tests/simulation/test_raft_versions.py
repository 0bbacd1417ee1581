"""No manager continues with a diverged state, whether through version skew or corruption."""

import importlib
import json
import random
from collections.abc import Callable, Sequence
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import asdict

from orchestrator.model.errors import ClusterError
from orchestrator.model.node import Node, NodeDescription, NodeSpec
from orchestrator.raft.options import RaftTiming, StartMode
from orchestrator.raft.replica import Replica
from orchestrator.state.actions import AddNode, Batch
from orchestrator.state.codec import encode_batch
from orchestrator.state.levels import MAX_FEATURE_LEVEL, MIN_FEATURE_LEVEL, UnsupportedFeature
from tests.fakes.simulated_raft import SimulatedManagers
from tests.simulation.raft_safety import SafetyChecker, one_leader, quiesce
from tests.simulation.seeds import seeds
from tests.support import earlier_code


@pytest.fixture(scope="module")
def earlier(tmp_path_factory: pytest.TempPathFactory) -> ModuleType:
    """The simulation module of the last version without feature levels, with its dependencies."""
    folder = earlier_code.unpack(earlier_code.FIRST_LEVEL, tmp_path_factory.mktemp("earlier"))
    with earlier_code.imported(folder):
        simulated_raft = importlib.import_module("orchestrator.testing.simulated_raft")
    assert str(folder) in str(simulated_raft.__file__)
    # The current simulation reads this property under its current name.
    simulated_raft.Replica.is_leader = simulated_raft.Replica.leads
    options = simulated_raft.ReplicaOptions

    def with_earlier_timing_names(*, timing: RaftTiming, **fields: Any) -> Any:
        renamed = {"leader_fallback": timing.check_quorum_timeout, "succession_delay": timing.failover_election_jitter}
        return options(timing=SimpleNamespace(**asdict(timing), **renamed), **fields)

    simulated_raft.ReplicaOptions = with_earlier_timing_names
    return simulated_raft


def start_earlier(
    group: SimulatedManagers, earlier: ModuleType, name: str, peers: Sequence[str], directory: Path
) -> Replica:
    """Start a manager of the earlier version among the others."""
    replica: Replica = earlier.SimulatedManagers.start(group, name, peers, earlier.Beginning.RETURNING, directory)
    assert not isinstance(replica, Replica)
    return replica


@pytest.mark.integration
@pytest.mark.parametrize("seed", seeds(2))
def test_mixed_versions_keep_the_same_state_during_an_upgrade(
    managers: Callable[[int], SimulatedManagers], earlier: ModuleType, seed: int, tmp_path: Path
) -> None:
    group = managers(seed)
    checker = SafetyChecker(group)
    names = ("m1:1", "m2:1", "m3:1")
    for name in names:
        start_earlier(group, earlier, name, [other for other in names if other != name], tmp_path)
    assert group.run(5.0, lambda: len(checker.acknowledged) > 3)
    for name in names:
        assert {getattr(replica.state, "level", MIN_FEATURE_LEVEL) for replica in group.replicas.values()} == {
            MIN_FEATURE_LEVEL
        }
        group.replicas[name].forceLogCompaction()
        group.run(0.5)
        group.kill(name)
        checker.forget(name)
        group.start(name, [other for other in names if other != name], StartMode.RESTARTING, tmp_path)
        count = len(checker.acknowledged)
        assert group.run(10.0, lambda count=count: one_leader(group) and len(checker.acknowledged) > count + 3)
    assert group.run(5.0, lambda: {replica.state.level for replica in group.replicas.values()} == {MAX_FEATURE_LEVEL})
    quiesce(checker)
    assert [replica.corruption.corruption_reason for replica in group.replicas.values()] == ["", "", ""]


def start_with_leader(group: SimulatedManagers, directory: Path) -> tuple[SafetyChecker, Replica]:
    """Start three managers that commit changes; return the checker and a follower."""
    checker = SafetyChecker(group)
    group.start_group(directory=directory)
    assert group.run(5.0, lambda: one_leader(group) and len(checker.acknowledged) > 5)
    return checker, next(replica for replica in group.replicas.values() if not replica.is_leader)


@pytest.mark.parametrize("seed", seeds(2))
def test_diverged_follower_restores_the_leaders_snapshot(
    managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path
) -> None:
    group = managers(seed)
    checker, diverged = start_with_leader(group, tmp_path)
    diverged.state._nodes.replace(checker.acknowledged[0], None)
    diverged.state.digest = "another"
    check, group.after_step = group.after_step, lambda: None
    new = AddNode(Node("new", NodeSpec(), NodeDescription("h"), ""))
    group.replicas[group.leaders[0]].apply_batch(encode_batch(Batch(group.now, (new,))))
    assert group.run(2.0, lambda: not diverged.is_electable)
    assert "damaged (it differs from the leader's after entry" in diverged.corruption.corruption_reason
    last = diverged.last_entry[1]
    assert group.run(10.0, lambda: diverged.is_electable)
    assert diverged.last_entry[1] >= last, "it has acknowledged its log"
    group.after_step = check
    group.run(1.0)
    quiesce(checker)


@pytest.mark.parametrize("seed", seeds(2))
def test_diverged_leader_steps_down(managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path) -> None:
    """The leader may have run an earlier version, or have started from damaged data after a full restart."""
    group = managers(seed)
    checker, _ = start_with_leader(group, tmp_path)
    diverged = group.replicas[group.leaders[0]]
    lost = checker.acknowledged[0]
    diverged.state._nodes.replace(lost, None)
    diverged.state.digest = "another"
    check, group.after_step = group.after_step, lambda: None
    diverged.apply_batch(encode_batch(Batch(group.now, (AddNode(Node("new", NodeSpec(), NodeDescription("h"), "")),))))
    assert group.run(5.0, lambda: not diverged.is_electable)
    assert "damaged (it differs from the other managers' after entry" in diverged.corruption.corruption_reason
    assert group.run(10.0, lambda: diverged.is_electable and one_leader(group))
    group.after_step = check
    group.run(1.0)
    assert all(lost in replica.state.nodes for replica in group.replicas.values())
    quiesce(checker)


@pytest.mark.parametrize("seed", seeds(2))
def test_follower_that_fails_to_apply_an_entry_restores_the_leaders_snapshot(
    managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = managers(seed)
    checker, failing = start_with_leader(group, tmp_path)

    def fail(_: float) -> None:
        raise RuntimeError("injected error")

    index = failing.state.index
    with monkeypatch.context() as patched:
        patched.setattr(failing.options.clock, "advance_to", fail)
        assert group.run(2.0, lambda: not failing.is_electable)
        assert failing.corruption.corruption_reason == (
            "this manager's copy of the swarm's state is damaged (injected error): waiting for the leader's snapshot"
        )
        group.run(0.5)
        assert failing.state.index < index + 2, "it has applied nothing more"
    assert group.run(10.0, lambda: failing.is_electable)
    quiesce(checker)


@pytest.mark.integration
@pytest.mark.parametrize("seed", seeds(2))
def test_acknowledged_changes_survive_leader_crashes_during_a_state_repair(
    managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The manager under repair may be one of only two that have a change in their logs."""
    group, rng = managers(seed), random.Random(seed)
    checker, failing = start_with_leader(group, tmp_path)
    names = tuple(group.replicas)

    def fail(_: float) -> None:
        raise RuntimeError("injected error")

    for _ in range(3):
        with monkeypatch.context() as patched:
            patched.setattr(failing.options.clock, "advance_to", fail)
            assert group.run(5.0, lambda: not failing.is_electable)
        group.run(rng.uniform(0.0, 2.0))
        leader = next(iter(group.leaders), names[0])
        if group.replicas[leader] is not failing:
            group.kill(leader)
            checker.forget(leader)
            group.run(rng.uniform(0.0, 2.0))
            group.start(leader, [name for name in names if name != leader], StartMode.RESTARTING, tmp_path)
        assert group.run(60.0, lambda: failing.is_electable and one_leader(group))
        group.run(0.5)
    quiesce(checker)


def test_outdated_manager_stops_applying_but_still_votes_and_never_leads(
    managers: Callable[[int], SimulatedManagers], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = managers(1)
    checker, outdated = start_with_leader(group, tmp_path)

    def raise_unsupported(_: float) -> None:
        raise UnsupportedFeature("the change Teleport")

    monkeypatch.setattr(outdated.options.clock, "advance_to", raise_unsupported)
    assert group.run(2.0, lambda: not outdated.is_electable)
    assert outdated.corruption.corruption_reason == (
        "this node's version of swarmd is too old for its swarm and does not support the change Teleport: upgrade it"
    )
    applied_index = outdated.state.index
    leader = group.leaders[0]
    group.kill(leader)
    checker.forget(leader)
    count = len(checker.acknowledged)
    assert group.run(5.0, lambda: len(checker.acknowledged) > count + 3), "its log and its vote count"
    assert not outdated.is_leader
    assert outdated.state.index == applied_index


def test_leader_that_fails_to_apply_an_entry_steps_down(
    managers: Callable[[int], SimulatedManagers], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = managers(2)
    checker, _ = start_with_leader(group, tmp_path)
    (name,) = group.leaders
    leader = group.replicas[name]

    def fail(_: float) -> None:
        raise RuntimeError("injected error")

    with monkeypatch.context() as patched:
        patched.setattr(leader.options.clock, "advance_to", fail)
        assert group.run(2.0, lambda: bool(group.leaders) and name not in group.leaders)
    assert group.run(10.0, lambda: leader.is_electable)
    quiesce(checker)


def test_entry_that_no_manager_can_apply_is_not_lost(managers: Callable[[int], SimulatedManagers]) -> None:
    """All managers stop before the entry, so a fixed version can apply it."""
    group = managers(3)
    checker = SafetyChecker(group)
    group.start_group()
    assert group.run(5.0, lambda: one_leader(group) and len(checker.acknowledged) > 5)
    results: list[ClusterError | None] = []
    entry = json.dumps({"at": group.now, "actions": [["Teleport", {}]]}).encode()
    group.replicas[group.leaders[0]].apply_batch(entry, callback=lambda result, _: results.append(result))
    assert group.run(5.0, lambda: not any(replica.is_electable for replica in group.replicas.values()))
    group.run(5.0)
    assert group.leaders == []
    assert results == []
    assert len({replica.state.digest for replica in group.replicas.values()}) == 1
