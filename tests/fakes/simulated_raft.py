"""Raft managers on a simulated clock and network, with fault injection, reproducible from a seed.

The replicas are real; only the transport and PySyncObj's clock and random generator are replaced. Only one simulation
can run at a time, because PySyncObj's clock is a module global.
"""

import heapq
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from orchestrator.raft.background_journal import BackgroundJournal, Job
from orchestrator.raft.cluster_clock import ClusterClock
from orchestrator.raft.journal import MemoryJournal
from orchestrator.raft.options import ReplicaOptions, StartMode
from orchestrator.raft.replica import Replica
from orchestrator.raft.snapshots import open_journal
from tests.fakes.simulated_links import SimulatedLinks, SimulatedTransport

TICK = 0.02
"""Seconds between a replica's ticks."""


class SimulatedJournal(BackgroundJournal):
    """A journal on a simulated disk, which loses unsynced entries, term and vote in a crash."""

    def __init__(self, run: Callable[[Job], None], before: "SimulatedJournal | None" = None) -> None:
        self.disk = MemoryJournal()
        if before is not None:
            for entry in before.disk[:]:
                self.disk.add(*entry)
            self.disk.setCurrentTerm(before.disk.getCurrentTerm(), before.disk.getVotedForNodeId())
        super().__init__(self.disk, run)

    @property
    def is_at_risk(self) -> bool:
        """Whether a crash now would lose unsynced writes."""
        return self.durable_seq < self.write_seq


@dataclass
class SimulatedManagers(SimulatedLinks):
    """A group of managers on one clock. Use it inside `running`."""

    replicas: dict[str, Replica] = field(default_factory=dict)
    skews: dict[str, float] = field(default_factory=dict)
    """The offset of each manager's wall clock from the simulated clock, in seconds."""
    sync_times: dict[str, float] = field(default_factory=dict)
    """The sync latency of each manager's disk, in seconds; unlisted managers sync instantly."""
    after_step: Callable[[], None] = lambda: None
    """Called after every simulation step, to check invariants."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.journals: dict[str, SimulatedJournal] = {}
        """The simulated disks."""
        self._writes: list[tuple[float, int, str, Job]] = []
        """(completion time, sequence number, manager, job) of each pending disk write."""
        self._dying = ""

    @contextmanager
    def running(self) -> Iterator["SimulatedManagers"]:
        """Patch PySyncObj's clock and random generator, and close the replicas on exit."""
        rng = SimpleNamespace(random=self._dice.random)
        with (
            mock.patch("pysyncobj.syncobj.monotonicTime", self._read_clock),
            mock.patch("pysyncobj.syncobj.random", rng),
        ):
            try:
                yield self
            finally:
                for name in list(self.replicas):
                    self.kill(name)

    def start(self, name: str, peers: Sequence[str], start_mode: StartMode, directory: Path | None = None) -> Replica:
        """Start a manager named "host:port". With a directory, it stores its data in real files there.

        Without one, its journal is on a simulated disk, and it restarts with what it synced before it was killed.
        """
        write = partial(self._write, name)
        journal: BackgroundJournal
        if directory is None:
            journal = self.journals[name] = SimulatedJournal(write, self.journals.get(name))
        else:
            journal = BackgroundJournal(open_journal(directory / f"{name}.journal", directory / f"{name}.dump"), write)
        options = ReplicaOptions(
            node_id=name,
            peers=tuple(peers),
            start_mode=start_mode,
            transport=lambda replica, own, others: SimulatedTransport(replica, own, others, self),
            timing=self.timing,
            journal=journal,
            snapshot_path=None if directory is None else directory / f"{name}.dump",
            run_in_background=write,
            clock=ClusterClock(lambda: self.now + self.skews.get(name, 0.0), lambda: self.now),
        )
        replica = Replica(options)
        self.replicas[name] = replica
        self._transports[name] = replica.transport
        self._next_tick[name] = self.now + self._dice.uniform(0, TICK)
        return replica

    def start_group(self, size: int = 3, directory: Path | None = None) -> tuple[str, ...]:
        """Start managers with a static initial membership, and return their names."""
        names = tuple(f"m{number}:1" for number in range(1, size + 1))
        for name in names:
            self.start(name, [other for other in names if other != name], StartMode.RESTARTING, directory)
        return names

    def kill(self, name: str) -> None:
        """Kill a manager, which loses its unsynced writes. `start` restarts it."""
        self._leave(name)
        interrupted = [write for write in self._writes if write[2] == name]
        self._writes = [write for write in self._writes if write[2] != name]
        heapq.heapify(self._writes)
        self._dying = name
        if name not in self.journals:
            for _, _, _, job in interrupted:
                job()
        self.replicas.pop(name).close()
        self._dying = ""

    @property
    def leaders(self) -> list[str]:
        """The managers that currently consider themselves leader."""
        return [name for name, replica in self.replicas.items() if replica.is_leader]

    def run(self, seconds: float, until: Callable[[], bool] = lambda: False) -> bool:
        """Advance the clock until the condition holds or the time is up; return whether it holds."""
        end = self.now + seconds
        while not until():
            arrival = self._queue[0][0] if self._queue else float("inf")
            name, tick_at = self._next_ticker()
            written_at = self._writes[0][0] if self._writes else float("inf")
            if min(arrival, tick_at, written_at) > end:
                self.now = end
                return until()
            self.now = min(arrival, tick_at, written_at)
            if written_at <= self.now:
                self._finish_write()
            elif arrival <= tick_at:
                self._deliver(heapq.heappop(self._queue))
            elif name in self.replicas:
                self._connect(name)
                self._next_tick[name] = tick_at + TICK
                self.replicas[name].doTick()
            self.after_step()
        return True

    def _write(self, name: str, job: Job) -> None:
        """Schedule a journal or snapshot write. It completes after the sync latency, unless the manager crashes."""
        seconds = self.sync_times.get(name, 0.0)
        if name == self._dying:
            # Real files lose nothing.
            if name not in self.journals:
                job()
        elif not seconds:
            job()
        else:
            self._sent += 1
            heapq.heappush(self._writes, (self.now + seconds, self._sent, name, job))

    def _finish_write(self) -> None:
        _, _, name, job = heapq.heappop(self._writes)
        job()
        # The real event loop ticks right after a write completes.
        self._next_tick[name] = self.now

    def _next_ticker(self) -> tuple[str, float]:
        running_managers = [(name, at) for name, at in self._next_tick.items() if name not in self._paused]
        # The clock advances even if no manager is running.
        return min(running_managers, key=lambda item: (item[1], item[0]), default=("", self.now + TICK))

    def _read_clock(self) -> float:
        return self.now
