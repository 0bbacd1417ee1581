"""The interface of a replica for its components: PySyncObj's state under Raft's names, plus what `Replica` adds.

The library has no public interface for most of it. Only this module knows the private names (0.3.17).
"""

import os
import pickle
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from pysyncobj import SyncObj, syncobj

from orchestrator.model.consensus import PeerStatus
from orchestrator.raft.background_journal import BackgroundJournal
from orchestrator.raft.journal import LogEntry
from orchestrator.raft.snapshot_exchange import SnapshotExchange
from orchestrator.raft.stable_node import StableNode
from orchestrator.state.cluster_state import ClusterState

Message = Mapping[str, Any]
"""A Raft message: its `type`, and the fields of that type."""
NO_OP = bytes([syncobj._COMMAND_TYPE.NO_OP])
"""The command of a no-op entry."""
_MEMBERSHIP = bytes([syncobj._COMMAND_TYPE.MEMBERSHIP])


class NamedSyncObj(SyncObj):  # type: ignore[misc]  # the library has no types
    """A `SyncObj` that exposes its internal state under Raft's names."""

    state: ClusterState
    """The cluster state as of the last applied entry."""
    journal: BackgroundJournal
    snapshots: SnapshotExchange | None
    """None in a simulation without files."""
    transport: Any
    """The connections to the peers. Do not send on it directly: `send` goes through `DurableTransport`."""

    @property
    def may_lead(self) -> bool:
        """Whether this replica's state is intact, so that it may become leader."""
        raise NotImplementedError

    @property
    def is_vote_durable(self) -> bool:
        """Whether the current term and vote are on disk."""
        return self.journal.has_vote

    def send(self, node: StableNode, message: Message) -> None:
        self._SyncObj__transport.send(node, message)

    def broadcast(self, message: Message) -> None:
        """Send a message to all peers, in order of their names."""
        for node in sorted(self.otherNodes, key=str):
            self.send(node, message)

    @property
    def leads(self) -> bool:
        """Whether this replica is the leader. It may not yet have applied the entries of earlier terms."""
        return bool(self._isLeader())

    @property
    def leader_id(self) -> str | None:
        """The leader's "address:port"; None if it is unknown."""
        node = self._getLeader()
        return None if node is None else str(node.id)

    @property
    def term(self) -> int:
        return int(self.raftCurrentTerm)

    @property
    def peer_ids(self) -> tuple[str, ...]:
        """The sorted "address:port" of the other managers."""
        return tuple(sorted(node.id for node in self.otherNodes))

    def is_connected(self, peer_id: str) -> bool:
        return bool(self.isNodeConnected(StableNode(peer_id)))

    @property
    def now(self) -> float:
        """Seconds on PySyncObj's clock."""
        return float(syncobj.monotonicTime())

    @property
    def own_id(self) -> str:
        return str(self.selfNode.id)

    @property
    def last_entry(self) -> tuple[int, int]:
        """(term, index) of the last log entry."""
        _, index, term = self.journal[-1]
        return term, index

    def term_at(self, index: int) -> int | None:
        """The term of the entry at `index`; None if the log has no such entry."""
        position = index - self.journal[0][1]
        return int(self.journal[position][2]) if 0 <= position < len(self.journal) else None

    @property
    def election_deadline(self) -> float:
        """When the election timeout expires, on the clock of `now`."""
        return float(self._SyncObj__raftElectionDeadline)

    @election_deadline.setter
    def election_deadline(self, deadline: float) -> None:
        self._SyncObj__raftElectionDeadline = deadline

    def next_heartbeat(self) -> float:
        """On the leader: when the next AppendEntries is due, on the clock of `now`."""
        return float(self._SyncObj__newAppendEntriesTime)

    def is_snapshot_forced(self) -> bool:
        """Whether the next tick starts a snapshot regardless of the log's length."""
        return bool(self._SyncObj__forceLogCompaction)

    @property
    def is_transfer_target(self) -> bool:
        """Whether the leader is transferring leadership to this replica (TimeoutNow)."""
        return bool(self._SyncObj__transferInProgress)

    @property
    def commit_index(self) -> int:
        return int(self.raftCommitIndex)

    def set_commit_index(self, index: int) -> None:
        self._SyncObj__raftCommitIndex = self._SyncObj__leaderCommitIndex = index
        self._SyncObj__raftLog.setRaftCommitIndex(index)

    @property
    def match_indexes(self) -> tuple[int, ...]:
        """On the leader: the matchIndex of each peer."""
        return tuple(self._SyncObj__raftMatchIndex.get(node, 0) for node in self._SyncObj__otherNodes)

    @property
    def has_committed_in_term(self) -> bool:
        first = self._SyncObj__noopIDx
        return first is not None and self.commit_index >= first

    @property
    def leader_node(self) -> StableNode | None:
        node: StableNode | None = self._getLeader()
        return node

    @property
    def reaches_leader(self) -> bool:
        """Whether this replica is the leader or is connected to it."""
        leader = self.leader_node
        return self.leads or (leader is not None and bool(self.isNodeConnected(leader)))

    def has_responded(self, peer_id: str, since: float) -> bool:
        """On the leader: whether the peer has responded after `since`."""
        return bool(self._SyncObj__lastResponseTime.get(StableNode(peer_id), since) > since)

    def peer_status(self, peer_id: str, since: float) -> PeerStatus:
        """The replication status of a peer. Only responses after `since` count."""
        peer = StableNode(peer_id)
        return PeerStatus(
            peer_id,
            connected=self.is_connected(peer_id),
            answered=self.leads and self.has_responded(peer_id, since),
            next_index=self._SyncObj__raftNextIndex.get(peer, 0),
            match_index=self._SyncObj__raftMatchIndex.get(peer, 0),
        )

    def has_active_quorum(self, since: float) -> bool:
        """On the leader: whether a quorum, including the leader, has responded after `since`."""
        responded = sum(self.has_responded(peer, since) for peer in self.peer_ids)
        return 2 * (1 + responded) > 1 + len(self.otherNodes)

    def election_timeout(self) -> float:
        """A randomized election timeout, in seconds."""
        return float(self._SyncObj__generateRaftTimeout())

    def random(self) -> float:
        """A random number from 0 to 1, from PySyncObj's generator."""
        return float(syncobj.random.random())

    def follow(self, term: int) -> None:
        """Become a follower in `term`, if that is higher than the current term."""
        if term > self.term:
            self._SyncObj__setCurrentTerm(term, None)
            self._SyncObj__setState(syncobj._RAFT_STATE.FOLLOWER)
            self.forget_leader()

    def forget_leader(self) -> None:
        self._SyncObj__raftLeader = None

    def replicate_now(self) -> None:
        """On the leader: send AppendEntries in the next tick, after a follower has connected or reported its log's end.

        PySyncObj would wait for the next heartbeat, which delays a joining manager.
        """
        self._SyncObj__newAppendEntriesTime = 0.0

    def replicate_within(self, seconds: float) -> None:
        """On the leader: send AppendEntries no later than the first tick after `seconds`."""
        self._SyncObj__newAppendEntriesTime = min(self._SyncObj__newAppendEntriesTime, self.now + seconds)

    def transfer_leadership_to(self, peer_id: str) -> None:
        """On the leader: make the peer start an election immediately (TimeoutNow)."""
        self.transferLeadership(StableNode(peer_id))

    def step_down(self) -> None:
        """On the leader: transfer leadership to an up-to-date follower, and become a follower."""
        self.transferLeadership()
        self._SyncObj__setState(syncobj._RAFT_STATE.FOLLOWER)
        self.forget_leader()

    def send_snapshot(self, node: StableNode) -> None:
        """On the leader: restart this follower's replication from the snapshot."""
        self._SyncObj__raftNextIndex[node] = self._SyncObj__raftLog[0][1]
        self.replicate_now()

    def set_applied_index(self, index: int) -> None:
        """Mark the log as applied up to `index`."""
        self._SyncObj__raftLastApplied = index

    def close(self) -> None:
        self.destroy()
        # PySyncObj never closes the pipe with which other threads can wake its tick.
        notifier = vars(self).get("_SyncObj__pipeNotifier")
        for name in ("_PipeNotifier__pipeR", "_PipeNotifier__pipeW"):
            with suppress(OSError, AttributeError):
                os.close(getattr(notifier, name))


def is_conf_change(command: bytes) -> bool:
    """Whether the command is a configuration change, which adds or removes a manager."""
    return command.startswith(_MEMBERSHIP)


def decode_conf_change(command: bytes) -> tuple[str, str]:
    """The kind of the change ("add" or "rem"), and the manager's "address:port"."""
    kind, manager, *_ = pickle.loads(command[len(_MEMBERSHIP) :])
    return str(kind), str(manager)


def is_superseded(command: bytes, later: Iterable[LogEntry]) -> bool:
    """Whether a later configuration change concerns the same manager."""
    _, manager = decode_conf_change(command)
    return any(is_conf_change(other) and decode_conf_change(other)[1] == manager for other, _, _ in later)
