"""State transfer: a manager that lacks entries, or whose state is damaged, gets the leader's state as a snapshot.

`SnapshotExchange` writes, sends and receives snapshots for PySyncObj. This module defines what they contain, who gets
one besides those that lack entries, and when the leader's replaces this manager's state.
"""

import logging
from collections.abc import Iterable, Sequence

from orchestrator.raft import log_matching
from orchestrator.raft.corruption_check import STATE_WANTED, CorruptionCheck
from orchestrator.raft.journal import LogEntry
from orchestrator.raft.named_sync_obj import Message, NamedSyncObj
from orchestrator.raft.options import ReplicaOptions
from orchestrator.raft.snapshots import Dump
from orchestrator.raft.stable_node import StableNode
from orchestrator.state.codec import decode_state, encode_state
from orchestrator.state.levels import NotUnderstood

logger = logging.getLogger(__name__)


class StateTransfer:
    def __init__(self, replica: NamedSyncObj, corruption: CorruptionCheck, options: ReplicaOptions) -> None:
        self._replica = replica
        self._corruption = corruption
        self._options = options
        self._members: Sequence[str] = ()
        """The managers, as the leader that sends a snapshot knows them."""
        self._owed: dict[StableNode, int] = {}
        """As leader: who asked for a snapshot, and up to which entry."""
        self._given: set[StableNode] = set()
        """Those of them that are being sent it."""

    # To others ---------------------------------------------------------------------------------------------

    def admit(self, node: StableNode, message: Message) -> bool:
        """Look at a message before PySyncObj does; returns whether PySyncObj may see it."""
        if message["type"] != STATE_WANTED:
            return True
        if self._replica.leads:
            self._owed[node] = message["index"]
        return False

    def before_tick(self) -> None:
        """As leader: send the snapshots that others wait for.

        In every tick again: PySyncObj goes back to the log when the follower acknowledges an entry meanwhile.
        """
        own, log, snapshots = self._replica, self._replica.journal, self._replica.snapshots
        for node, index in list(self._owed.items()):
            if snapshots is None or not own.leads or (node in self._given and not snapshots.is_sending(node)):
                del self._owed[node]
                self._given.discard(node)
            elif len(log) > 1 and log[1][1] >= index and snapshots.exists:
                own.send_snapshot(node)
                self._given.add(node)
            elif not snapshots.is_writing:
                # There is none yet that covers the log so far.
                own.forceLogCompaction()

    def make_dump(self, last_entry: LogEntry, entry_before: LogEntry, cluster: Iterable[StableNode]) -> Dump:
        """This manager's state as a snapshot: `snapshot_exchange.Make`."""
        members = tuple(sorted(str(node.id) for node in cluster))
        state = self._replica.state
        return Dump(self._options.cipher.seal(encode_state(state)), last_entry, entry_before, members, state.level)

    # From the leader ---------------------------------------------------------------------------------------

    def take(self, node: StableNode, message: Message) -> Message:
        """Look at a piece of the leader's snapshot; returns what PySyncObj is to see of the message."""
        own = self._replica
        if self._restores(message):
            return self._restore(node, message)
        if self._is_old(message):
            own.tell(node, log_matching.acknowledgement(message["last_index"]))
            return log_matching.sign_of_life(message, own.commit_index)
        # It is not known yet that the log matches the leader's, but PySyncObj would commit what is in it. It also
        # answers only the last piece, and a leader without answers steps down.
        own.tell(node, log_matching.HEARD)
        # A piece is empty while the leader writes the snapshot, or if it cannot read it.
        self._members = message.get("members", self._members)
        return {**message, "commit_index": own.commit_index}

    def _is_old(self, message: Message) -> bool:
        """Whether the message is a piece of a snapshot whose end this manager has, in its log or its own snapshot."""
        first_index = self._replica.journal[0][1]
        is_older = message.get("last_index", first_index) < first_index
        return is_older or log_matching.is_old_snapshot(message, self._replica.term_at)

    def _restores(self, message: Message) -> bool:
        """Whether the message is a piece of a snapshot that can replace a damaged state, and whose end the log has."""
        index, term_at = message.get("last_index", 0), self._replica.term_at
        is_covered = log_matching.is_old_snapshot(message, term_at) and term_at(index - 1) is not None
        return is_covered and bool(self._corruption.damage) and index >= self._corruption.wrong_since

    def _restore(self, node: StableNode, message: Message) -> Message:
        """Replace the state by that of the leader's snapshot, and apply what follows it in the log.

        PySyncObj would throw the log away, but this manager has acknowledged it.
        """
        own, snapshots = self._replica, self._replica.snapshots
        assert snapshots is not None
        own.tell(node, log_matching.HEARD)
        if snapshots.setTransmissionData(message["serialized"]):
            try:
                _, (_, index, term), *_ = snapshots.deserialize()
            except Exception as error:  # noqa: BLE001 - whatever it is, this manager stays as it is, and asks again
                logger.error("the leader's snapshot cannot be used: %s", error)
            else:
                if own.term_at(index) != term:
                    # The leader has written a later one meanwhile.
                    self._corruption.fail(index, "the leader's snapshot is ahead of its log")
                    return log_matching.sign_of_life(message, own.commit_index)
                own.go_on_after(index)
                own.journal.deleteEntriesTo(index - 1 - own.journal[0][1])
        return log_matching.sign_of_life(message, own.commit_index)

    def load_dump(self, dump: Dump, is_own: bool) -> tuple[LogEntry, LogEntry, Sequence[StableNode]]:
        """Take over the state in a snapshot: `snapshot_exchange.Load`. Raises `ValueError`."""
        try:
            state = decode_state(self._options.cipher.open(dump.state))
        except NotUnderstood as error:
            self._corruption.lack(dump.last_entry[1], error)
            raise
        except ValueError as error:
            if is_own:
                # PySyncObj would go on without the snapshot.
                self._corruption.fail(dump.last_entry[1], error)
            raise
        self._options.clock.pass_by(state.latest_time)
        self._replica.state = state
        self._corruption.restored()
        # The dump may be older than the present list of managers. It may lack the leader, and a follower accepts no log
        # from an unknown manager. The log after the dump leads to the present list again.
        members = (self._options.node_id, *self._options.peers) if is_own else self._members
        return dump.last_entry, dump.entry_before, [StableNode(member) for member in members]
