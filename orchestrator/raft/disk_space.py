"""Tracks which managers have disk space for the log. A manager without space stores nothing, and should not lead."""

import logging

from orchestrator.raft.replica_base import Message, ReplicaBase

logger = logging.getLogger(__name__)

_ENTRY_OVERHEAD = 64
"""Upper bound of an entry's size in the journal, excluding its batch."""
_LEADER_MIN_FREE_BYTES = 2**16
"""A manager with less free space counts as full: it is no transfer target, and is not expected to store new entries."""


class DiskSpace:
    def __init__(self, replica: ReplicaBase) -> None:
        self._replica = replica
        self._peer_has_space: dict[str, bool] = {}
        """Whether each peer has free space, from its last response."""

    @property
    def has_leader_headroom(self) -> bool:
        """Whether this manager's disk has space for more than a few entries. Its responses report this."""
        return self._replica.journal.has_space(_LEADER_MIN_FREE_BYTES)

    def on_response(self, peer: str, response: Message) -> None:
        self._peer_has_space[peer] = response["has_room"]

    def has_space_for(self, message: Message) -> bool:
        """Whether this manager's disk has space for the entries in the leader's message."""
        size = sum(len(command) + _ENTRY_OVERHEAD for command, _, _ in message.get("entries", ()))
        return size == 0 or self._replica.journal.has_space(size)

    def can_store(self, size: int) -> bool:
        """Whether this manager's disk, and those of a quorum, have space for an entry of this size."""
        peers = self._replica.peer_ids
        with_space = 1 + sum(self._peer_has_space.get(peer, True) for peer in peers)
        return 2 * with_space > 1 + len(peers) and self._replica.journal.has_space(size + _ENTRY_OVERHEAD)

    def transfer_leadership_if_full(self, size: int) -> None:
        """On a leader without space for `size` bytes: transfer leadership to an up-to-date follower.

        This requires a quorum with free space. Otherwise the next leader could commit nothing either, and a leader
        change uses space on every disk.
        """
        replica = self._replica
        with_space = [
            peer for peer in replica.peer_ids if self._peer_has_space.get(peer) and replica.is_connected(peer)
        ]
        has_space = replica.journal.has_space(max(size + _ENTRY_OVERHEAD, _LEADER_MIN_FREE_BYTES))
        if has_space or 2 * len(with_space) <= 1 + len(replica.peer_ids):
            return
        for peer in with_space:
            if replica.peer_status(peer, replica.now).match_index == replica.last_entry[1]:
                logger.warning("raft: no space left on device, transferring leadership", extra={"peer": peer})
                replica.transfer_leadership_to(peer)
                return
