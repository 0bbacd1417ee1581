"""One manager's copy of the Raft log and state machine. It has no event loop and no clock of its own.

`Driver` runs it in the daemon, and the simulation on a simulated clock, by calling `doTick`.
"""

import logging
from collections.abc import Iterable, Sequence
from typing import Any

from pysyncobj import replicated

from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import ClusterError
from orchestrator.raft import log_matching
from orchestrator.raft.corruption_check import ApplyHalted, CorruptionCheck
from orchestrator.raft.disk_space import DiskSpace
from orchestrator.raft.durable_transport import DurableTransport
from orchestrator.raft.elections import Elections
from orchestrator.raft.options import ReplicaOptions, configuration
from orchestrator.raft.peer_discovery import PeerDiscovery
from orchestrator.raft.read_index import ReadIndex
from orchestrator.raft.replica_base import Message, ReplicaBase, is_conf_change, is_superseded
from orchestrator.raft.snapshot_serializer import SnapshotSerializer
from orchestrator.raft.stable_node import StableNode
from orchestrator.raft.state_transfer import StateTransfer
from orchestrator.state.actions import Batch, RaiseLevel
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.codec import decode_batch, encode_batch
from orchestrator.state.levels import MAX_FEATURE_LEVEL, MIN_FEATURE_LEVEL, UnsupportedFeature

logger = logging.getLogger(__name__)

BARRIER = b""
"""An empty batch. When it is applied, so is everything that was committed before it."""

COMMIT_BROADCAST_DELAY = 0.002
"""Seconds until the leader sends a new commit index to its followers."""
_SNAPSHOT_INTERVAL_MIN = 3
"""The log keeps two entries after a snapshot."""


class Replica(ReplicaBase):
    """PySyncObj with one replicated method: apply a batch."""

    def __init__(self, options: ReplicaOptions) -> None:
        # PySyncObj's constructor reads every attribute of the object, so they must exist first.
        self.state = ClusterState()
        self.options = options
        self.journal = options.journal
        self.durable_transport: DurableTransport
        self.elections = Elections(self, options.timing)
        self.discovery = PeerDiscovery(self)
        self.reads = ReadIndex(self, options.timing.heartbeat_period)
        self.corruption = CorruptionCheck(self)
        self.disk_space = DiskSpace(self)
        self._peer_levels: dict[str, int] = {}
        """On the leader: the feature level that each follower supports, from its latest response."""
        self._level_bump_term = 0
        """The latest term in which this manager has proposed to raise the state's level."""
        self.transfer = StateTransfer(self, self.corruption, options)
        self.snapshots = None
        if options.snapshot_path is not None:
            make, load = self.transfer.make_snapshot, self.transfer.load_snapshot
            self.snapshots = SnapshotSerializer(
                options.snapshot_path, self.journal, options.run_in_background, make, load
            )
        self._committed = 1
        """The commit index at the start of the tick."""
        self._next_index_hints: dict[tuple[int, str], int] = {}
        """On the leader, by (term, follower): the lowest nextIndex that the follower requested and has not yet
        received."""
        super().__init__(
            StableNode(options.node_id),
            [StableNode(peer) for peer in options.peers],
            conf=configuration(options),
            nodeClass=StableNode,
            transportClass=self._make_transport,
        )
        if self.snapshots is not None:
            self.set_serializer(self.snapshots)
        self.transport.setOnMessageReceivedCallback(self._receive)
        self.transport.setOnNodeDisconnectedCallback(self._on_disconnect)

    @replicated  # type: ignore[untyped-decorator]
    def apply_batch(self, encoded: bytes) -> ClusterError | None:
        """Apply a committed batch, identically on every manager. Returns the error if the state rejects it.

        No other error may skip the batch: without the entry, this manager's state would diverge.
        """
        if encoded == BARRIER:
            return None
        index, level, rejection = int(self.raftLastApplied) + 1, self.state.level, None
        try:
            batch = decode_batch(self.options.cipher.open(encoded))
            self.options.clock.advance_to(batch.at)
            apply(self.state, batch)
        except ClusterError as error:
            rejection = error.with_traceback(None)
        except MemoryError:
            # This machine is the cause, not the batch. PySyncObj applies the entry again in the next tick.
            raise
        except UnsupportedFeature as error:
            self.corruption.mark_unsupported(index, error)
            raise ApplyHalted from error
        except Exception as error:
            logger.exception("a committed change could not be applied")
            self.corruption.mark_corrupt(index, error)
            raise ApplyHalted from error
        self.corruption.record_digest(index)
        if self.state.level > level and self.snapshots is not None:
            # The snapshot records the level, so that a version without support for it rejects this manager's files.
            self.forceLogCompaction()
        return rejection

    def _bump_level(self) -> None:
        """On the leader: propose the highest level that all managers support, once per term (`state/levels.py`).

        Followers report their level in responses. Versions that predate levels report none, and count as the first
        level.
        """
        if self.state.level >= MAX_FEATURE_LEVEL or not self.is_leader or not self.has_committed_in_term:
            return
        if self._level_bump_term == self.term:
            return
        if all(self._peer_levels.get(peer, MIN_FEATURE_LEVEL) >= MAX_FEATURE_LEVEL for peer in self.peer_ids):
            self._level_bump_term = self.term
            batch = Batch(self.options.clock.now(), (RaiseLevel(MAX_FEATURE_LEVEL),))
            self.apply_batch(self.options.cipher.seal(encode_batch(batch)))

    @property
    def is_electable(self) -> bool:
        return not self.corruption.corruption_reason

    @property
    def has_recent_quorum(self) -> bool:
        """Whether this manager is the leader, and a quorum has responded within half an election timeout.

        While their connections stay open, those followers do not start an election yet.
        """
        return self.is_leader and self.has_active_quorum(self.now - self.options.timing.election_timeout_min / 2)

    @property
    def _entries_between_snapshots(self) -> int:
        """The cluster's setting; if that is Docker's default, the value in the timing options."""
        cluster, default = self.state.cluster, ClusterSpec().snapshot_interval
        interval = default if cluster is None else cluster.spec.snapshot_interval
        return self.options.timing.compaction_entries if interval == default else max(interval, _SNAPSHOT_INTERVAL_MIN)

    def _make_transport(self, _: object, self_node: StableNode, other_nodes: Iterable[StableNode]) -> Any:
        """Called by PySyncObj's constructor after it has chosen the first election deadline.

        Later deadlines use the configuration as it is then, and so do the timeouts of new connections. So this is the
        only place to give the first deadline a value of its own.
        """
        timing = self.options.timing
        self.conf.raftMinTimeout = timing.election_timeout_min
        self.conf.raftMaxTimeout = timing.election_timeout_max
        self.conf.appendEntriesPeriod = timing.heartbeat_period
        self.conf.connectionTimeout = timing.connection_timeout
        self.transport = self.options.transport(self, self_node, other_nodes)
        self.durable_transport = DurableTransport(
            self.transport, self._add_fields, self.journal, timing.heartbeat_period
        )
        return self.durable_transport

    def _add_fields(self, message: Message) -> Message:
        """Add the fields that PySyncObj's messages lack."""
        if message["type"] == "next_node_idx":
            if self.corruption.needs_upgrade and message["reset"]:
                # Otherwise the leader would keep sending a snapshot that this version cannot read.
                message = log_matching.HEARTBEAT_RESPONSE
            defaults = {"has_room": self.disk_space.has_leader_headroom}
            return {
                **defaults,
                **message,
                "term": self.term,
                "level": MAX_FEATURE_LEVEL,
                "digest": self.corruption.latest,
            }
        if message["type"] == "request_vote":
            return {**message, "by_order": self.elections.is_transfer_election}
        if message["type"] == "append_entries":
            message = {**message, "time": self.options.clock.now()}
        if message.get("serialized") is not None:
            # The log begins with the last two entries of the snapshot.
            _, index, term = self.journal[1]
            return {**message, "last_index": index, "last_term": term, "members": (self.own_id, *self.peer_ids)}
        return message

    def _on_disconnect(self, node: StableNode) -> None:
        self._handle_disconnect(node)
        self.elections.on_disconnect(str(node.id))

    def _receive(self, node: StableNode, message: Message) -> None:
        """Correct PySyncObj's handling of a message where it differs from Raft."""
        for handler in (self.discovery, self.elections, self.reads, self.corruption, self.transfer):
            if not handler.intercept(node, message):
                return
        if message["type"] == "append_entries":
            if message["term"] >= self.term:
                self.options.clock.set(message["time"])
            if not self.disk_space.has_space_for(message):
                message = self._reject_entries(node, message)
            elif "entries" in message:
                message = self._match(node, message)
            else:
                message = self.transfer.receive_chunk(node, message)
        elif message["type"] == "next_node_idx":
            message = self._on_append_response(node, message)
        self._handle_message(node, message)
        if self.snapshots is not None and not self.snapshots.is_installed:
            # PySyncObj reports a snapshot as installed even if that failed.
            self.snapshots.is_installed = True
            self.durable_transport.drop(node)

    def _on_append_response(self, node: StableNode, message: Message) -> Message:
        """Record what a follower's AppendEntries response reports about its log and its disk.

        PySyncObj sets nextIndex from the follower's last response, even if an earlier response requested a lower index.
        With several responses in flight, the wrong one could win forever. So the lowest index applies until the
        follower has that entry.
        """
        peer = str(node.id)
        self.disk_space.on_response(peer, message)
        self._peer_levels[peer] = message.get("level", MIN_FEATURE_LEVEL)
        self.corruption.on_response(node, message)
        if message["success"]:
            self._next_index_hints.pop((self.term, peer), None)
        if not message["reset"]:
            return message
        before = self._next_index_hints.get((self.term, peer))
        next_index = message["next_node_idx"] if before is None else min(before, message["next_node_idx"])
        if next_index != before:
            self._next_index_hints = {
                key: index for key, index in self._next_index_hints.items() if key[0] == self.term
            }
            self._next_index_hints[self.term, peer] = next_index
            self.replicate_now()
        return {**message, "next_node_idx": next_index}

    def _match(self, node: StableNode, message: Message) -> Message:
        message = log_matching.trim(message, self.term_at)
        if log_matching.is_prefix_of_log(message, self.term_at):
            self.send(node, log_matching.acknowledgement(message["prevLogIdx"]))
            # Later entries may come from a deposed leader.
            index = min(message["commit_index"], message["prevLogIdx"])
            message = log_matching.as_heartbeat(message, index)
        return message

    def _reject_entries(self, node: StableNode, message: Message) -> Message:
        """The disk is full: remain a follower, but neither store nor acknowledge the entries.

        The leader continues with later entries. Those do not match the log, so PySyncObj requests the missing ones when
        there is space again.
        """
        self.send(node, {**log_matching.HEARTBEAT_RESPONSE, "has_room": False})
        return log_matching.as_heartbeat(message, self.commit_index)

    def _compact_log(self) -> None:
        """Called by PySyncObj in each tick. If a snapshot was written synchronously, finish it in the same tick.

        A corrupt state is never snapshotted.
        """
        if self.corruption.corruption_reason and not (
            self.snapshots is not None and self.snapshots.has_uncollected_result
        ):
            return
        super()._compact_log()
        if self.snapshots is not None and self.snapshots.has_uncollected_result:
            super()._compact_log()

    def _change_members(self, request: Sequence[Any], reverse: bool = False) -> bool:
        """Called by PySyncObj for each configuration change, when it is appended and again when it is applied.

        A leader never removes itself, so an entry that removes the current leader is followed by one that adds it
        again. A follower that applied the removal would receive neither that entry nor the rest of the log.
        """
        kind, node_id = request[0], str(request[1])
        if kind == "rem" and not reverse and node_id == self.leader_id:
            return False
        return bool(super()._change_members(request, reverse))

    def _apply_entry(self, command: bytes) -> Any:
        """Called by PySyncObj for each committed entry.

        PySyncObj applies a configuration change when it is appended, and again here. If a later entry has changed the
        same member since, the older configuration would be restored and persisted.
        """
        if is_conf_change(command):
            next_position = int(self.raftLastApplied) + 2 - self.journal[0][1]
            if is_superseded(command, self.journal[next_position:]):
                return None
        return super()._apply_entry(command)

    def _apply_committed(self) -> bool:
        """Called by PySyncObj after it has advanced the commit index.

        PySyncObj counts the leader toward the quorum immediately. Here the leader counts only when the entry is on its
        disk. Nothing is applied while the state is corrupt.

        If this returns true, PySyncObj broadcasts the commit index immediately. The waiting proposer has priority, so
        followers get the index `COMMIT_BROADCAST_DELAY` later, or with the next entry.
        """
        if self.corruption.corruption_reason:
            return False
        if self.is_leader:
            self.set_commit_index(self._quorum_commit_index())
        elif self.commit_index > self._committed:
            # This manager has just stepped down.
            self.set_commit_index(self._committed)
        try:
            if super()._apply_committed() and self.is_leader:
                self.replicate_within(COMMIT_BROADCAST_DELAY)
        except ApplyHalted:
            if self.is_leader:
                self.step_down()
        return False

    def _quorum_commit_index(self) -> int:
        """On the leader: the commit index (Raft paper, figure 2, last rule for leaders)."""
        match_indexes = sorted([self.journal.durable_index, *self.match_indexes], reverse=True)
        quorum_index = match_indexes[len(match_indexes) // 2]
        is_current_term = self.term_at(quorum_index) == self.term
        # A snapshot that was loaded in this tick may have shortened the log.
        before = min(self._committed, self.last_entry[1])
        return max(before, quorum_index) if is_current_term else before

    def doTick(self, timeToWait: float = 0.0) -> None:
        """Run timers, append proposals and apply committed entries. Raises `OSError` when the journal fails.

        The journal is flushed twice: before the tick, so that completed writes count in it, and after it, so that the
        leader writes new entries in parallel with its followers.
        """
        # PySyncObj reads this setting in every tick.
        self.conf.logCompactionMinEntries = self._entries_between_snapshots
        self.flush()
        self.discovery.before_tick()
        self.elections.before_tick()
        self.reads.before_tick()
        self.transfer.before_tick()
        self._committed = self.commit_index
        super().doTick(timeToWait)
        self.elections.after_tick()
        self.corruption.after_tick()
        self._bump_level()
        self.flush()

    def flush(self) -> None:
        """Start writing pending changes, and send the messages whose changes are durable. Raises as `doTick` does."""
        self.options.before_flush(self)
        self.journal.sync()
        self.durable_transport.release(self.now)
