"""State transfer: a manager that lacks entries, or whose state is corrupt, gets the leader's state as a snapshot.

`SnapshotSerializer` writes, sends and receives snapshots for PySyncObj. This module defines what they contain, which
followers get one although they lack no entries, and when the leader's snapshot replaces this manager's state.
"""

import logging
from collections.abc import Iterable, Sequence

from orchestrator.raft import log_matching
from orchestrator.raft.corruption_check import SNAPSHOT_REQUEST, CorruptionCheck
from orchestrator.raft.journal import LogEntry
from orchestrator.raft.options import ReplicaOptions
from orchestrator.raft.replica_base import Message, ReplicaBase
from orchestrator.raft.snapshots import Snapshot
from orchestrator.raft.stable_node import StableNode
from orchestrator.state.codec import decode_state, encode_state
from orchestrator.state.levels import UnsupportedFeature

logger = logging.getLogger(__name__)


class StateTransfer:
    def __init__(self, replica: ReplicaBase, corruption: CorruptionCheck, options: ReplicaOptions) -> None:
        self._replica = replica
        self._corruption = corruption
        self._options = options
        self._members: Sequence[str] = ()
        """The managers, as the leader that sends a snapshot knows them."""
        self._requested: dict[StableNode, int] = {}
        """On the leader: the followers that requested a snapshot, and the index that it must cover."""
        self._sending: set[StableNode] = set()
        """The requesting followers whose transfer has started."""

    # Sending -----------------------------------------------------------------------------------------------

    def intercept(self, node: StableNode, message: Message) -> bool:
        """Handle a message before PySyncObj does; returns whether to pass it on to PySyncObj."""
        if message["type"] != SNAPSHOT_REQUEST:
            return True
        if self._replica.is_leader:
            self._requested[node] = message["index"]
        return False

    def before_tick(self) -> None:
        """On the leader: send the requested snapshots.

        This repeats in every tick, because PySyncObj returns to log replication when the follower acknowledges an
        entry.
        """
        replica, log, snapshots = self._replica, self._replica.journal, self._replica.snapshots
        for node, index in list(self._requested.items()):
            if snapshots is None or not replica.is_leader or (node in self._sending and not snapshots.is_sending(node)):
                del self._requested[node]
                self._sending.discard(node)
            elif len(log) > 1 and log[1][1] >= index and snapshots.exists:
                replica.send_snapshot(node)
                self._sending.add(node)
            elif not snapshots.is_writing:
                # No snapshot covers that index yet.
                replica.forceLogCompaction()

    def make_snapshot(self, last_entry: LogEntry, prev_entry: LogEntry, cluster: Iterable[StableNode]) -> Snapshot:
        """This manager's state as a snapshot: `snapshot_serializer.MakeSnapshot`."""
        members = tuple(sorted(str(node.id) for node in cluster))
        state = self._replica.state
        return Snapshot(self._options.cipher.seal(encode_state(state)), last_entry, prev_entry, members, state.level)

    # Receiving ---------------------------------------------------------------------------------------------

    def receive_chunk(self, node: StableNode, message: Message) -> Message:
        """Handle a chunk of the leader's snapshot; returns the message to pass on to PySyncObj."""
        replica = self._replica
        if self._can_repair(message):
            return self._repair(node, message)
        if self._is_old(message):
            replica.send(node, log_matching.acknowledgement(message["last_index"]))
            return log_matching.as_heartbeat(message, replica.commit_index)
        # It is not known yet that the log matches the leader's, but PySyncObj would commit what is in it. It also
        # responds only to the last chunk, and a leader without responses steps down.
        replica.send(node, log_matching.HEARTBEAT_RESPONSE)
        # A chunk is empty while the leader writes the snapshot, or if it cannot read it.
        self._members = message.get("members", self._members)
        return {**message, "commit_index": replica.commit_index}

    def _is_old(self, message: Message) -> bool:
        """Whether the message is a chunk of a snapshot that this manager's log or own snapshot already covers."""
        first_index = self._replica.journal[0][1]
        is_older = message.get("last_index", first_index) < first_index
        return is_older or log_matching.is_old_snapshot(message, self._replica.term_at)

    def _can_repair(self, message: Message) -> bool:
        """Whether the message is a chunk of a snapshot that can replace a corrupt state and ends within the log."""
        index, term_at = message.get("last_index", 0), self._replica.term_at
        is_covered = log_matching.is_old_snapshot(message, term_at) and term_at(index - 1) is not None
        return is_covered and bool(self._corruption.corruption_reason) and index >= self._corruption.corrupt_since_index

    def _repair(self, node: StableNode, message: Message) -> Message:
        """Replace the state by that of the leader's snapshot, and apply what follows it in the log.

        PySyncObj would discard the log, but this manager has acknowledged it.
        """
        replica, snapshots = self._replica, self._replica.snapshots
        assert snapshots is not None
        replica.send(node, log_matching.HEARTBEAT_RESPONSE)
        if snapshots.setTransmissionData(message["serialized"]):
            try:
                _, (_, index, term), *_ = snapshots.deserialize()
            except Exception as error:  # noqa: BLE001 - the state is unchanged, and the request is repeated
                logger.error("the leader's snapshot cannot be used: %s", error)
            else:
                if replica.term_at(index) != term:
                    # The leader has written a newer snapshot meanwhile.
                    self._corruption.mark_corrupt(index, "the leader's snapshot is ahead of its log")
                    return log_matching.as_heartbeat(message, replica.commit_index)
                replica.set_applied_index(index)
                replica.journal.deleteEntriesTo(index - 1 - replica.journal[0][1])
        return log_matching.as_heartbeat(message, replica.commit_index)

    def load_snapshot(self, snapshot: Snapshot, is_own: bool) -> tuple[LogEntry, LogEntry, Sequence[StableNode]]:
        """Load the state from a snapshot: `snapshot_serializer.LoadSnapshot`. Raises `ValueError`."""
        try:
            state = decode_state(self._options.cipher.open(snapshot.state))
        except UnsupportedFeature as error:
            self._corruption.mark_unsupported(snapshot.last_entry[1], error)
            raise
        except ValueError as error:
            if is_own:
                # PySyncObj would continue without the snapshot.
                self._corruption.mark_corrupt(snapshot.last_entry[1], error)
            raise
        self._options.clock.advance_to(state.last_write_time)
        self._replica.state = state
        self._corruption.restored()
        # The snapshot's member list may be outdated and lack the leader, and a follower accepts no entries from an
        # unknown manager. Replaying the log after the snapshot restores the current list.
        members = (self._options.node_id, *self._options.peers) if is_own else self._members
        return snapshot.last_entry, snapshot.prev_entry, [StableNode(member) for member in members]
