"""Drives simulated managers with proposals and reads, and checks Raft's safety properties at every step."""

from dataclasses import dataclass

from pysyncobj import FAIL_REASON

from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import ClusterError
from orchestrator.model.node import Node, NodeDescription, NodeSpec
from orchestrator.raft.journal import LogEntry
from orchestrator.state.actions import Action, AddNode, Batch, CreateCluster
from orchestrator.state.codec import encode_batch, encode_state
from orchestrator.state.levels import MAX_FEATURE_LEVEL, MIN_FEATURE_LEVEL
from tests.fakes.simulated_raft import SimulatedManagers

PROPOSE_PERIOD = 0.01
PROPOSE_PAUSE = 0.2
BURST = 5
"""Proposals come in bursts, faster than they are acknowledged. The last one of each burst is rejected."""


@dataclass
class _Read:
    name: str
    acknowledged: int
    """The number of changes acknowledged before the read was requested."""
    index: int | None = None
    is_complete: bool = False

    def complete(self, index: int | None) -> None:
        self.index, self.is_complete = index, True


class SafetyChecker:
    """Checks the safety properties after every step, and submits proposals in between."""

    def __init__(self, managers: SimulatedManagers) -> None:
        self.managers = managers
        self.leader_of_term: dict[int, str] = {}
        self.seen_at_index: dict[int, str] = {}
        self.index_of: dict[str, int] = {}
        self.acknowledged: list[str] = []
        self.refused: list[ClusterError] = []
        self.committed: dict[int, LogEntry] = {}
        self.reads_completed = 0
        self._checked_to: dict[str, int] = {}
        self._reads: list[_Read] = []
        self._proposed = 0
        self._propose_at = 0.0
        managers.after_step = self.check

    def check(self) -> None:
        for name in self.managers.leaders:
            term = self.managers.replicas[name].term
            known = self.leader_of_term.get(term)
            assert known in (None, name), f"two leaders in term {term}"
            if known is None:
                self.leader_of_term[term] = name
                self._check_leader_completeness(name)
        for name, replica in self.managers.replicas.items():
            index = replica.state.index
            if self.index_of.get(name) != index:
                self.index_of[name] = index
                # Below the current feature level, managers of different versions hash different fields.
                is_own_level = getattr(replica.state, "level", MIN_FEATURE_LEVEL) == MAX_FEATURE_LEVEL
                seen = replica.state.digest if is_own_level else ",".join(replica.state.nodes)
                assert self.seen_at_index.setdefault(index, seen) == seen, f"managers differ at {index}"
            self._check_committed(name)
        self._check_reads()
        if self.managers.now >= self._propose_at:
            pause = PROPOSE_PERIOD if self._proposed % BURST else PROPOSE_PAUSE
            self._propose_at = self.managers.now + pause
            for name in self.managers.leaders:
                self._propose(name)

    def forget(self, name: str) -> None:
        """Reset the tracking of a killed manager, which replays its log after a restart."""
        self.index_of.pop(name, None)
        self._checked_to.pop(name, None)
        self._reads = [read for read in self._reads if read.name != name]

    def read(self, name: str) -> None:
        """Request a linearizable read from the manager; it is checked when it completes."""
        read = _Read(name, len(self.acknowledged))
        self._reads.append(read)
        self.managers.replicas[name].reads.request(read.complete)

    def _check_reads(self) -> None:
        for read in [read for read in self._reads if read.is_complete]:
            replica = self.managers.replicas[read.name]
            if read.index is not None and replica.raftLastApplied < read.index:
                continue
            self._reads.remove(read)
            if read.index is not None:
                self.reads_completed += 1
                missing = [
                    node_id for node_id in self.acknowledged[: read.acknowledged] if node_id not in replica.state.nodes
                ]
                assert not missing, f"seed {self.managers.seed}: {read.name} read without {missing}"

    def _check_committed(self, name: str) -> None:
        """State machine safety: a committed entry is the same on every manager, and never changes."""
        replica = self.managers.replicas[name]
        first = replica.journal[0][1]
        for index in range(max(self._checked_to.get(name, 0) + 1, first), replica.commit_index + 1):
            entry = replica.journal[index - first]
            assert self.committed.setdefault(index, entry) == entry, f"seed {self.managers.seed}: {index} differs"
            self._checked_to[name] = index

    def _check_leader_completeness(self, name: str) -> None:
        """Leader completeness: a leader has every committed entry."""
        journal = self.managers.replicas[name].journal
        first = journal[0][1]
        for index in range(first, max(self.committed, default=0) + 1):
            has = index - first < len(journal) and journal[index - first] == self.committed.get(index)
            assert has or index not in self.committed, f"seed {self.managers.seed}: leader {name} lacks {index}"

    def _propose(self, name: str) -> None:
        self._proposed += 1
        node_id = f"n{self._proposed}"
        action: Action = AddNode(Node(node_id, NodeSpec(), NodeDescription("h"), "10.0.0.1"))
        if self._proposed % BURST == 0:
            action = CreateCluster(Cluster(id="c"))

        def done(error: ClusterError | None, reason: int) -> None:
            if reason == FAIL_REASON.SUCCESS and error is not None:
                self.refused.append(error)
            elif reason == FAIL_REASON.SUCCESS and isinstance(action, AddNode):
                self.acknowledged.append(node_id)

        batch = Batch(at=self.managers.now, actions=(action,))
        self.managers.replicas[name].apply_batch(encode_batch(batch), callback=done)

    def stop_proposing(self) -> None:
        self._propose_at = float("inf")

    def has_converged(self) -> bool:
        """Whether all managers have the same state, which includes every acknowledged change."""
        states = [replica.state for replica in self.managers.replicas.values()]
        if len({state.index for state in states}) > 1 or len({encode_state(state) for state in states}) > 1:
            return False
        return all(node_id in states[0].nodes for node_id in self.acknowledged)


def one_leader(managers: SimulatedManagers) -> bool:
    return len(managers.leaders) == 1


def quiesce(checker: SafetyChecker) -> None:
    """Stop proposing and wait for all managers to catch up."""
    checker.stop_proposing()
    assert checker.managers.run(5.0, checker.has_converged), (
        f"seed {checker.managers.seed}: the states differ, or an acknowledged change was lost"
    )
