"""Tracks which managers have disk space for the log. A manager without space stores nothing, and should not lead."""

import logging

from orchestrator.raft.named_sync_obj import Message, NamedSyncObj

logger = logging.getLogger(__name__)

_ENTRY_OVERHEAD = 64
"""The most bytes that an entry takes in the journal besides its batch."""
_ROOM_TO_LEAD_BYTES = 2**16
"""A manager with less room on its disk counts as full: it is not asked to lead, nor counted on for new entries."""


class DiskSpace:
    def __init__(self, replica: NamedSyncObj) -> None:
        self._replica = replica
        self._peer_has_room: dict[str, bool] = {}
        """By each peer's last answer."""

    @property
    def is_enough_to_lead(self) -> bool:
        """Whether this manager's own disk has room for more than a few entries. It tells the leader so."""
        return self._replica.journal.has_room(_ROOM_TO_LEAD_BYTES)

    def hear(self, peer: str, answer: Message) -> None:
        self._peer_has_room[peer] = answer["has_room"]

    def is_enough_for(self, message: Message) -> bool:
        """Whether this manager's disk has room for the entries of the leader's message."""
        size = sum(len(command) + _ENTRY_OVERHEAD for command, _, _ in message.get("entries", ()))
        return size == 0 or self._replica.journal.has_room(size)

    def can_keep(self, size: int) -> bool:
        """Whether this manager's disk, and those of a majority, have room for an entry of this size."""
        peers = self._replica.peer_ids
        with_room = 1 + sum(self._peer_has_room.get(peer, True) for peer in peers)
        return 2 * with_room > 1 + len(peers) and self._replica.journal.has_room(size + _ENTRY_OVERHEAD)

    def make_way(self, size: int) -> None:
        """As leader without room for such an entry: ask a follower with the whole log to lead, if a majority has room.

        Without such a majority a successor could store nothing either, and a change of leaders takes room on every
        disk.
        """
        member = self._replica
        with_room = [peer for peer in member.peer_ids if self._peer_has_room.get(peer) and member.is_connected(peer)]
        has_room = member.journal.has_room(max(size + _ENTRY_OVERHEAD, _ROOM_TO_LEAD_BYTES))
        if has_room or 2 * len(with_room) <= 1 + len(member.peer_ids):
            return
        for peer in with_room:
            if member.peer_status(peer, member.now).match_index == member.last_entry[1]:
                logger.warning("raft: no space left on device, transferring leadership", extra={"peer": peer})
                member.hand_over_to(peer)
                return
