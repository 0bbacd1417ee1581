"""A replica as its components use it: PySyncObj's state (`raft/internals.py`), plus what `Replica` adds."""

import pickle
from collections.abc import Iterable, Mapping
from typing import Any

from orchestrator.model.consensus import PeerStatus
from orchestrator.raft.background_journal import BackgroundJournal
from orchestrator.raft.internals import CONF_CHANGE_PREFIX, SyncObjInternals
from orchestrator.raft.journal import LogEntry
from orchestrator.raft.snapshot_serializer import SnapshotSerializer
from orchestrator.raft.stable_node import StableNode
from orchestrator.state.cluster_state import ClusterState

Message = Mapping[str, Any]
"""A Raft message: its `type`, and the fields of that type."""


class ReplicaBase(SyncObjInternals):
    """A replica's state machine, log and peers."""

    state: ClusterState
    """The cluster state as of the last applied entry."""
    journal: BackgroundJournal
    snapshots: SnapshotSerializer | None
    """None in a simulation without files."""
    transport: Any
    """The connections to the peers. Do not send on it directly: `send` goes through `DurableTransport`."""

    @property
    def is_electable(self) -> bool:
        """Whether this replica's state is intact, so that it may become leader."""
        raise NotImplementedError

    @property
    def is_vote_durable(self) -> bool:
        """Whether the current term and vote are on disk."""
        return self.journal.is_vote_durable

    def broadcast(self, message: Message) -> None:
        """Send a message to all peers, in order of their names."""
        for node in sorted(self.otherNodes, key=str):
            self.send(node, message)

    @property
    def peer_ids(self) -> tuple[str, ...]:
        """The sorted "address:port" of the other managers."""
        return tuple(sorted(node.id for node in self.otherNodes))

    def is_connected(self, peer_id: str) -> bool:
        return bool(self.isNodeConnected(StableNode(peer_id)))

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
    def is_connected_to_leader(self) -> bool:
        """Whether this replica is the leader or is connected to it."""
        leader = self.leader_node
        return self.is_leader or (leader is not None and bool(self.isNodeConnected(leader)))

    def peer_status(self, peer_id: str, since: float) -> PeerStatus:
        """The replication status of a peer. Only responses after `since` count."""
        peer = StableNode(peer_id)
        return PeerStatus(
            peer_id,
            connected=self.is_connected(peer_id),
            recently_active=self.is_leader and self.has_responded(peer_id, since),
            next_index=self.next_index(peer),
            match_index=self.match_index(peer),
        )

    def has_active_quorum(self, since: float) -> bool:
        """On the leader: whether a quorum, including the leader, has responded after `since`."""
        responded = sum(self.has_responded(peer, since) for peer in self.peer_ids)
        return 2 * (1 + responded) > 1 + len(self.otherNodes)

    def transfer_leadership_to(self, peer_id: str) -> None:
        """On the leader: make the peer start an election immediately (TimeoutNow)."""
        self.transferLeadership(StableNode(peer_id))


def is_conf_change(command: bytes) -> bool:
    """Whether the command is a configuration change, which adds or removes a manager."""
    return command.startswith(CONF_CHANGE_PREFIX)


def decode_conf_change(command: bytes) -> tuple[str, str]:
    """The kind of the change ("add" or "rem"), and the manager's "address:port"."""
    kind, manager, *_ = pickle.loads(command[len(CONF_CHANGE_PREFIX) :])
    return str(kind), str(manager)


def is_superseded(command: bytes, later: Iterable[LogEntry]) -> bool:
    """Whether a later configuration change concerns the same manager."""
    _, manager = decode_conf_change(command)
    return any(is_conf_change(other) and decode_conf_change(other)[1] == manager for other, _, _ in later)
