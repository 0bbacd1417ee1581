"""PySyncObj's private state and methods under Raft's names. No other module uses its name-mangled attributes.

The library has no public interface for them. `tests/unit/orchestrator/raft/test_internals.py` lists every private
name that this package relies on, and fails if the installed version has changed one.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from pysyncobj import SyncObj, syncobj
from pysyncobj.serializer import Serializer
from pysyncobj.tcp_connection import TcpConnection

from orchestrator.raft.stable_node import StableNode

NO_OP = bytes([syncobj._COMMAND_TYPE.NO_OP])
"""The command of a no-op entry."""
CONF_CHANGE_PREFIX = bytes([syncobj._COMMAND_TYPE.MEMBERSHIP])
"""The first byte of a configuration change's command."""


class SyncObjInternals(SyncObj):  # type: ignore[misc]  # the library has no types
    """A `SyncObj` with accessors for its private state, and hooks for the steps that `Replica` overrides."""

    # PySyncObj's implementations. These are aliases, not wrappers, so the write path has no additional call.
    _handle_message = SyncObj._SyncObj__onMessageReceived
    _handle_disconnect = SyncObj._SyncObj__onNodeDisconnected
    _compact_log = SyncObj._SyncObj__tryLogCompaction
    _change_members = SyncObj._SyncObj__doChangeCluster
    _apply_entry = SyncObj._SyncObj__doApplyCommand
    _apply_committed = SyncObj._SyncObj__applyLogEntries

    def __init_subclass__(cls) -> None:
        """Make PySyncObj call the subclass's hooks directly, in place of its private methods."""
        super().__init_subclass__()
        cls._SyncObj__tryLogCompaction = cls._compact_log
        cls._SyncObj__doChangeCluster = cls._change_members
        cls._SyncObj__doApplyCommand = cls._apply_entry
        cls._SyncObj__applyLogEntries = cls._apply_committed

    def send(self, node: StableNode, message: Mapping[str, Any]) -> None:
        self._SyncObj__transport.send(node, message)

    @property
    def is_leader(self) -> bool:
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
    def now(self) -> float:
        """Seconds on PySyncObj's clock."""
        return float(syncobj.monotonicTime())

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

    def match_index(self, node: StableNode) -> int:
        return int(self._SyncObj__raftMatchIndex.get(node, 0))

    def next_index(self, node: StableNode) -> int:
        return int(self._SyncObj__raftNextIndex.get(node, 0))

    @property
    def has_committed_in_term(self) -> bool:
        first = self._SyncObj__noopIDx
        return first is not None and self.commit_index >= first

    @property
    def leader_node(self) -> StableNode | None:
        node: StableNode | None = self._getLeader()
        return node

    def has_responded(self, peer_id: str, since: float) -> bool:
        """On the leader: whether the peer has responded after `since`."""
        return bool(self._SyncObj__lastResponseTime.get(StableNode(peer_id), since) > since)

    def election_timeout(self) -> float:
        """A randomized election timeout, in seconds."""
        return float(self._SyncObj__generateRaftTimeout())

    def random(self) -> float:
        """A random number from 0 to 1, from PySyncObj's generator."""
        return float(syncobj.random.random())

    def become_follower(self, term: int) -> None:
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

    def set_serializer(self, serializer: "SerializerInternals") -> None:
        """Replace the serializer that PySyncObj's constructor has created."""
        self._SyncObj__serializer = serializer

    def close(self) -> None:
        self.destroy()
        # PySyncObj never closes the pipe with which other threads can wake its tick.
        notifier = vars(self).get("_SyncObj__pipeNotifier")
        for name in ("_PipeNotifier__pipeR", "_PipeNotifier__pipeW"):
            with suppress(OSError, AttributeError):
                os.close(getattr(notifier, name))


class SerializerInternals(Serializer):  # type: ignore[misc]  # the library has no types
    """A `Serializer` with access to the snapshot transfers that it is sending."""

    @property
    def outgoing_transfers(self) -> dict[StableNode, Any]:
        """The unfinished transfers, by receiver. Removing one restarts it from the first chunk."""
        transfers: dict[StableNode, Any] = self._Serializer__transmissions
        return transfers


def socket_of(connection: TcpConnection) -> Any:
    return connection._TcpConnection__socket


def replace_socket(connection: TcpConnection, socket: object) -> None:
    connection._TcpConnection__socket = socket
