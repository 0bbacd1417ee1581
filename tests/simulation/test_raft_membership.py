"""Long seeded sequences of promotions and demotions, interleaved with snapshots, crashes and partitions."""

import os
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from orchestrator.raft.options import StartMode
from orchestrator.raft.replica import Replica
from tests.fakes.simulated_raft import SimulatedManagers
from tests.simulation.raft_safety import SafetyChecker, one_leader, quiesce
from tests.simulation.seeds import seeds

Managers = Callable[[int], SimulatedManagers]

NAMES = tuple(f"m{number}:1" for number in range(1, 5))
SEEDS = seeds(1)
STEPS = 30
TIMEOUT = 10.0
"""The seconds within which a membership change must commit while all managers are up and connected."""


class MembershipChurn:
    """One seed's sequence of promotions, demotions and faults."""

    def __init__(self, managers: SimulatedManagers, directory: Path) -> None:
        self.managers = managers
        self.directory = directory
        self.rng = random.Random(managers.seed)
        self.checker = SafetyChecker(managers)
        managers.start_group(3, directory)
        self._known_peers: dict[str, tuple[str, ...]] = {}

    @property
    def members(self) -> list[str]:
        return sorted(self.managers.replicas)

    @property
    def leader(self) -> tuple[str, Replica]:
        """Wait for a single leader. One must emerge soon, because no fault is active when this is called."""
        assert self.managers.run(TIMEOUT, lambda: one_leader(self.managers)), self.failure_message("no leader")
        name = self.managers.leaders[0]
        return name, self.managers.replicas[name]

    def failure_message(self, what: str) -> str:
        known = {name: (replica.term, replica.peer_ids) for name, replica in self.managers.replicas.items()}
        return f"seed {self.managers.seed}: {what}: {known}"

    def run(self) -> None:
        for _ in range(STEPS):
            self.rng.choice(
                (self.promote, self.demote, self.demote_leader, self.compact, self.crash, self.isolate, self.write)
            )()
            self.managers.run(self.rng.uniform(0.0, 1.5))
        _, leader = self.leader
        assert set(leader.peer_ids) == set(self.members) - {leader.own_id}
        self.managers.run(1.0)
        quiesce(self.checker)

    def promote(self) -> None:
        """Promote a worker as the product does: start its store passively, then add it as a voter."""
        workers = sorted(set(NAMES) - set(self.managers.replicas))
        if not workers:
            return
        name = self.rng.choice(workers)
        _, leader = self.leader
        for stale_file in self.directory.glob(f"{name}.*"):
            stale_file.unlink()
        self.managers.start(name, [leader.own_id, *leader.peer_ids], StartMode.JOINING, self.directory)
        self.change(name, add=True)
        _, leader = self.leader
        replica = self.managers.replicas[name]
        caught_up = self.managers.run(TIMEOUT, lambda: replica.raftLastApplied >= leader.commit_index - 50)
        assert caught_up, self.failure_message(f"{name} does not catch up")

    def demote(self) -> None:
        leader, _ = self.leader
        followers = [name for name in self.members if name != leader]
        if len(followers) > 1:
            self.remove(self.rng.choice(followers))

    def demote_leader(self) -> None:
        name, replica = self.leader
        if len(self.members) < 3:
            return
        deadline = self.managers.now + TIMEOUT
        while name in self.managers.leaders:
            assert self.managers.now < deadline, self.failure_message(f"{name} finds no successor")
            replica.transferLeadership()
            self.managers.run(0.05)
        self.remove(name)

    def remove(self, name: str) -> None:
        self.change(name, add=False)
        self.managers.kill(name)
        self.checker.forget(name)

    def change(self, name: str, *, add: bool) -> None:
        """Retry the membership change at the current leader until it commits, as `Membership` does."""
        deadline = self.managers.now + TIMEOUT
        committed: list[int] = []
        while not committed:
            assert self.managers.now < deadline, self.failure_message(f"{'adding' if add else 'removing'} {name}")
            leader_name, leader = self.leader
            if leader_name == name:
                leader.transferLeadership()
                self.managers.run(0.05)
                continue
            if (name in leader.peer_ids) == add and leader.commit_index >= leader.journal[-1][1]:
                return
            request_change = leader.addNodeToCluster if add else leader.removeNodeFromCluster
            results: list[int] = []
            request_change(name, lambda _, reason, results=results: results.append(reason))
            self.managers.run(2.0, lambda results=results: bool(results))  # type: ignore[misc]
            committed = [reason for reason in results if reason == 0]

    def compact(self) -> None:
        self.managers.replicas[self.rng.choice(self.members)].forceLogCompaction()

    def crash(self) -> None:
        """Crash some managers, and restart them after a moment with the peers that they knew."""
        names = self.rng.sample(self.members, self.rng.randint(1, len(self.members)))
        known = {name: self.managers.replicas[name].peer_ids for name in names}
        for name in names:
            self.managers.kill(name)
            self.checker.forget(name)
        self.managers.run(self.rng.uniform(0.0, 1.0))
        for name in names:
            self.managers.start(name, known[name], StartMode.RESTARTING, self.directory)

    def isolate(self) -> None:
        self.managers.isolate(self.rng.choice(self.members))
        self.managers.run(self.rng.uniform(0.0, 3.0))
        self.managers.heal()

    def write(self) -> None:
        self.managers.run(self.rng.uniform(1.0, 5.0))


@pytest.mark.integration
@pytest.mark.parametrize("seed", SEEDS)
def test_long_sequence_of_membership_changes(
    managers: Managers, seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # There is no real power loss here, so syncing is unnecessary.
    monkeypatch.setattr(os, "fdatasync", lambda _: None)
    monkeypatch.setattr(os, "fsync", lambda _: None)
    churn = MembershipChurn(managers(seed), tmp_path)
    churn.run()
    assert churn.checker.acknowledged
