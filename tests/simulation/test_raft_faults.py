"""Seeded Raft faults: partitions, one-way loss, delays, crashes and the loss of unsynced writes."""

import logging
import os
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from orchestrator.raft.options import StartMode
from tests.fakes.simulated_links import LinkFaults
from tests.fakes.simulated_raft import SimulatedManagers
from tests.simulation.raft_safety import SafetyChecker, one_leader, quiesce
from tests.simulation.seeds import seeds

SEEDS = seeds(2)
STEPS = 14
RELIABLE = LinkFaults()
UNRELIABLE = LinkFaults(loss=0.05, duplication=0.05, delay=0.05)
READ_PERIOD = 0.05

Managers = Callable[[int], SimulatedManagers]


class Chaos:
    """One seed's sequence of faults."""

    def __init__(self, managers: SimulatedManagers, size: int, directory: Path | None = None) -> None:
        """With a directory, logs and snapshots are stored in real files, and a crash loses no writes."""
        self.managers = managers
        self.directory = directory
        self.rng = random.Random(managers.seed)
        self.checker = SafetyChecker(managers)
        self.names = managers.start_group(size, directory)
        self._read_at = 0.0
        self._kill_on_write: dict[str, None] = {}
        managers.after_step = self.after_step

    def after_step(self) -> None:
        """Check, read, and kill the marked managers at the worst moment: while they have unsynced writes."""
        managers = self.managers
        self.checker.check()
        for name in [name for name in self._kill_on_write if name in managers.replicas and self.is_at_risk(name)]:
            del self._kill_on_write[name]
            self.kill(name)
        if managers.now >= self._read_at and managers.replicas:
            self._read_at = managers.now + READ_PERIOD
            self.checker.read(self.rng.choice(sorted(managers.replicas)))

    def is_at_risk(self, name: str) -> bool:
        """Whether a crash would lose writes. With real files it never does, so any moment qualifies."""
        return self.directory is not None or self.managers.journals[name].is_at_risk

    def run(self) -> None:
        """Inject a sequence of faults, heal everything, and check that no acknowledged change is lost."""
        for _ in range(STEPS):
            self.rng.choice(
                (
                    self.isolate,
                    self.sever,
                    self.block_one_way,
                    self.crash,
                    self.crash_during_write,
                    self.crash_during_write,
                    self.restart_killed,
                    self.transfer_leadership,
                    self.compact,
                    self.vary_link_faults,
                    self.heal,
                )
            )()
            self.advance(self.rng.uniform(0.0, 1.5))
        self._kill_on_write.clear()
        self.heal()
        self.managers.link_faults = RELIABLE
        self.restart_killed()
        assert self.managers.run(10.0, lambda: one_leader(self.managers)), f"seed {self.managers.seed}: no leader"
        self.managers.run(1.0)
        quiesce(self.checker)

    def advance(self, seconds: float) -> None:
        end = self.managers.now + seconds
        while self.managers.now < end:
            if not self.managers.run(end - self.managers.now, lambda: not self.managers.replicas):
                return
            self.restart_killed()

    def isolate(self) -> None:
        self.managers.isolate(self.rng.choice(self.names))

    def sever(self) -> None:
        self.managers.sever(*self.rng.sample(self.names, 2))

    def block_one_way(self) -> None:
        self.managers.block(*self.rng.sample(self.names, 2))

    def vary_link_faults(self) -> None:
        self.managers.link_faults = self.rng.choice((RELIABLE, UNRELIABLE))

    def heal(self) -> None:
        self.managers.heal()

    def kill(self, name: str) -> None:
        self.managers.kill(name)
        self.checker.forget(name)

    def crash(self) -> None:
        """Crash one manager, or occasionally all of them, and restart after a moment."""
        self.restart_killed()
        for name in self.names if self.rng.random() < 0.2 else (self.rng.choice(self.names),):
            self.kill(name)
        self.managers.now += self.rng.uniform(0.0, 0.3)
        self.restart_killed()

    def crash_during_write(self) -> None:
        """Mark managers to be killed during their next write."""
        self._kill_on_write = dict.fromkeys(self.rng.sample(self.names, self.rng.randint(1, len(self.names))))

    def restart_killed(self) -> None:
        for name in self.names:
            if name not in self.managers.replicas:
                others = [other for other in self.names if other != name]
                self.managers.start(name, others, StartMode.RESTARTING, self.directory)

    def compact(self) -> None:
        if self.directory is not None:
            self.managers.replicas[self.rng.choice(sorted(self.managers.replicas))].forceLogCompaction()

    def transfer_leadership(self) -> None:
        for name in self.managers.leaders:
            self.managers.replicas[name].transferLeadership()


@pytest.mark.integration
@pytest.mark.parametrize("seed", SEEDS)
def test_acknowledged_changes_survive_all_faults(
    managers: Managers, seed: int, caplog: pytest.LogCaptureFixture
) -> None:
    chaos = Chaos(managers(seed), 5 if seed % 3 == 0 else 3)
    chaos.run()
    assert chaos.checker.acknowledged
    assert chaos.checker.reads_completed
    # PySyncObj logs a critical message when it deletes applied entries.
    assert not [record for record in caplog.records if record.levelno >= logging.CRITICAL]


@pytest.mark.integration
@pytest.mark.parametrize("seed", seeds(1))
def test_acknowledged_changes_survive_all_faults_with_snapshots(
    managers: Managers, seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    # There is no real power loss here, so syncing is unnecessary.
    monkeypatch.setattr(os, "fdatasync", lambda _: None)
    monkeypatch.setattr(os, "fsync", lambda _: None)
    chaos = Chaos(managers(seed), 3, tmp_path)
    chaos.run()
    assert chaos.checker.acknowledged
    assert not [record for record in caplog.records if record.levelno >= logging.CRITICAL]
