"""No manager goes on with a state of its own: managers of two versions, and those whose state went wrong."""

import importlib
import json
import random
from collections.abc import Callable, Sequence
from pathlib import Path
from types import ModuleType

import pytest

from orchestrator.model.errors import ClusterError
from orchestrator.model.node import Node, NodeDescription, NodeSpec
from orchestrator.raft.options import Beginning
from orchestrator.raft.replica import Replica
from orchestrator.state.actions import AddNode, Batch
from orchestrator.state.codec import encode_batch
from orchestrator.state.levels import FIRST_LEVEL, LEVEL, NotUnderstood
from tests import earlier_code
from tests.fakes.simulated_raft import SimulatedManagers
from tests.simulation.raft_watch import Watch, one_leader, quiesce
from tests.simulation.seeds import seeds


@pytest.fixture(scope="module")
def earlier(tmp_path_factory: pytest.TempPathFactory) -> ModuleType:
    """The simulation's module of the last version that knows no levels, with all that it stands on."""
    folder = earlier_code.unpack(earlier_code.FIRST_LEVEL, tmp_path_factory.mktemp("earlier"))
    with earlier_code.imported(folder):
        simulated_raft = importlib.import_module("orchestrator.testing.simulated_raft")
    assert str(folder) in str(simulated_raft.__file__)
    return simulated_raft


def start_earlier(
    group: SimulatedManagers, earlier: ModuleType, name: str, peers: Sequence[str], directory: Path
) -> Replica:
    """Start a manager of the earlier version among the others."""
    started: Replica = earlier.SimulatedManagers.start(group, name, peers, earlier.Beginning.RETURNING, directory)
    assert not isinstance(started, Replica)
    return started


@pytest.mark.parametrize("seed", seeds(2))
def test_managers_of_two_versions_have_one_state_until_all_are_upgraded(
    managers: Callable[[int], SimulatedManagers], earlier: ModuleType, seed: int, tmp_path: Path
) -> None:
    group = managers(seed)
    watch = Watch(group)
    names = ("m1:1", "m2:1", "m3:1")
    for name in names:
        start_earlier(group, earlier, name, [other for other in names if other != name], tmp_path)
    assert group.run(5.0, lambda: len(watch.acknowledged) > 3)
    for name in names:
        assert {getattr(replica.state, "level", FIRST_LEVEL) for replica in group.replicas.values()} == {FIRST_LEVEL}
        group.replicas[name].forceLogCompaction()
        group.run(0.5)
        group.kill(name)
        watch.forget(name)
        group.start(name, [other for other in names if other != name], Beginning.RETURNING, tmp_path)
        count = len(watch.acknowledged)
        assert group.run(10.0, lambda count=count: one_leader(group) and len(watch.acknowledged) > count + 3)
    assert group.run(5.0, lambda: {replica.state.level for replica in group.replicas.values()} == {LEVEL})
    quiesce(watch)
    assert [replica.corruption.damage for replica in group.replicas.values()] == ["", "", ""]


def started(group: SimulatedManagers, directory: Path) -> tuple[Watch, Replica]:
    """Three managers that take changes; returns one that does not lead."""
    watch = Watch(group)
    group.start_group(directory=directory)
    assert group.run(5.0, lambda: one_leader(group) and len(watch.acknowledged) > 5)
    return watch, next(replica for replica in group.replicas.values() if not replica.leads)


@pytest.mark.parametrize("seed", seeds(2))
def test_a_manager_with_another_state_takes_the_leaders(
    managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path
) -> None:
    group = managers(seed)
    watch, wrong = started(group, tmp_path)
    wrong.state._nodes.replace(watch.acknowledged[0], None)
    wrong.state.digest = "another"
    check, group.after_step = group.after_step, lambda: None
    new = AddNode(Node("new", NodeSpec(), NodeDescription("h"), ""))
    group.replicas[group.leaders[0]].apply_batch(encode_batch(Batch(group.now, (new,))))
    assert group.run(2.0, lambda: not wrong.may_lead)
    assert "damaged (it differs from the leader's after entry" in wrong.corruption.damage
    last = wrong.last_entry[1]
    assert group.run(10.0, lambda: wrong.may_lead)
    assert wrong.last_entry[1] >= last, "it has acknowledged its log"
    group.after_step = check
    group.run(1.0)
    quiesce(watch)


@pytest.mark.parametrize("seed", seeds(2))
def test_a_leader_with_another_state_than_the_others_gives_way(
    managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path
) -> None:
    """It may have led an earlier version, or have begun with what was damaged before all managers restarted."""
    group = managers(seed)
    watch, _ = started(group, tmp_path)
    wrong = group.replicas[group.leaders[0]]
    lost = watch.acknowledged[0]
    wrong.state._nodes.replace(lost, None)
    wrong.state.digest = "another"
    check, group.after_step = group.after_step, lambda: None
    wrong.apply_batch(encode_batch(Batch(group.now, (AddNode(Node("new", NodeSpec(), NodeDescription("h"), "")),))))
    assert group.run(5.0, lambda: not wrong.may_lead)
    assert "damaged (it differs from the other managers' after entry" in wrong.corruption.damage
    assert group.run(10.0, lambda: wrong.may_lead and one_leader(group))
    group.after_step = check
    group.run(1.0)
    assert all(lost in replica.state.nodes for replica in group.replicas.values())
    quiesce(watch)


@pytest.mark.parametrize("seed", seeds(2))
def test_a_manager_that_fails_to_apply_a_change_takes_the_leaders_state(
    managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = managers(seed)
    watch, failing = started(group, tmp_path)

    def fail(_: float) -> None:
        raise RuntimeError("out of luck")

    index = failing.state.index
    with monkeypatch.context() as patched:
        patched.setattr(failing.options.clock, "pass_by", fail)
        assert group.run(2.0, lambda: not failing.may_lead)
        assert failing.corruption.damage == (
            "this manager's copy of the swarm's state is damaged (out of luck): waiting for the leader's snapshot"
        )
        group.run(0.5)
        assert failing.state.index < index + 2, "it has applied nothing more"
    assert group.run(10.0, lambda: failing.may_lead)
    quiesce(watch)


@pytest.mark.parametrize("seed", seeds(2))
def test_what_was_acknowledged_outlives_leaders_while_a_state_is_replaced(
    managers: Callable[[int], SimulatedManagers], seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The manager whose state is replaced may be one of two that have a change in their logs."""
    group, dice = managers(seed), random.Random(seed)
    watch, failing = started(group, tmp_path)
    names = tuple(group.replicas)

    def fail(_: float) -> None:
        raise RuntimeError("out of luck")

    for _ in range(3):
        with monkeypatch.context() as patched:
            patched.setattr(failing.options.clock, "pass_by", fail)
            assert group.run(5.0, lambda: not failing.may_lead)
        group.run(dice.uniform(0.0, 2.0))
        leader = next(iter(group.leaders), names[0])
        if group.replicas[leader] is not failing:
            group.kill(leader)
            watch.forget(leader)
            group.run(dice.uniform(0.0, 2.0))
            group.start(leader, [name for name in names if name != leader], Beginning.RETURNING, tmp_path)
        assert group.run(60.0, lambda: failing.may_lead and one_leader(group))
        group.run(0.5)
    quiesce(watch)


def test_a_manager_that_lacks_something_stops_votes_and_never_leads(
    managers: Callable[[int], SimulatedManagers], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = managers(1)
    watch, lacking = started(group, tmp_path)

    def lack(_: float) -> None:
        raise NotUnderstood("the change Teleport")

    monkeypatch.setattr(lacking.options.clock, "pass_by", lack)
    assert group.run(2.0, lambda: not lacking.may_lead)
    assert lacking.corruption.damage == (
        "this node's version of swarmd is too old for its swarm and does not support the change Teleport: upgrade it"
    )
    stands_at = lacking.state.index
    leader = group.leaders[0]
    group.kill(leader)
    watch.forget(leader)
    count = len(watch.acknowledged)
    assert group.run(5.0, lambda: len(watch.acknowledged) > count + 3), "its log and its vote count"
    assert not lacking.leads
    assert lacking.state.index == stands_at


def test_a_leader_that_cannot_go_on_gives_way(
    managers: Callable[[int], SimulatedManagers], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = managers(2)
    watch, _ = started(group, tmp_path)
    (name,) = group.leaders
    leader = group.replicas[name]

    def fail(_: float) -> None:
        raise RuntimeError("out of luck")

    with monkeypatch.context() as patched:
        patched.setattr(leader.options.clock, "pass_by", fail)
        assert group.run(2.0, lambda: bool(group.leaders) and name not in group.leaders)
    assert group.run(10.0, lambda: leader.may_lead)
    quiesce(watch)


def test_a_change_that_no_manager_can_apply_is_not_lost(managers: Callable[[int], SimulatedManagers]) -> None:
    """All stop before it, so a repaired version applies it."""
    group = managers(3)
    watch = Watch(group)
    group.start_group()
    assert group.run(5.0, lambda: one_leader(group) and len(watch.acknowledged) > 5)
    results: list[ClusterError | None] = []
    entry = json.dumps({"at": group.now, "actions": [["Teleport", {}]]}).encode()
    group.replicas[group.leaders[0]].apply_batch(entry, callback=lambda result, _: results.append(result))
    assert group.run(5.0, lambda: not any(replica.may_lead for replica in group.replicas.values()))
    group.run(5.0)
    assert group.leaders == []
    assert results == []
    assert len({replica.state.digest for replica in group.replicas.values()}) == 1
