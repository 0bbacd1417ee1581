"""Sits between PySyncObj and its transport: no message about an entry or a vote leaves before the disk has it.

PySyncObj acknowledges an entry as soon as it is in memory, and votes immediately. Here such a message waits until the
disk has every change that was made before it. Other messages are sent immediately: a leader may send an entry while its
own disk writes it. While a leader waits for a follower with a slow disk, it is notified that the follower is alive.
This layer also adds the fields that PySyncObj's messages lack: see `elections` and `log_matching`.
"""

from collections.abc import Callable
from typing import Any

from orchestrator.raft.background_journal import BackgroundJournal
from orchestrator.raft.log_matching import HEARD
from orchestrator.raft.named_sync_obj import Message
from orchestrator.raft.stable_node import StableNode

_HELD_MAX = 10_000
"""The most messages that wait for the disk. More are dropped, as in a network, and requested again."""
_OF_THE_DISK = ("next_node_idx", "request_vote", "response_vote")


class DurableTransport:
    """Replaces PySyncObj's transport. Everything but `send` is passed on to it."""

    def __init__(
        self, transport: Any, complete: Callable[[Message], Message], journal: BackgroundJournal, patience: float
    ) -> None:
        """`complete` adds the fields that PySyncObj leaves out.

        A peer that has waited `patience` seconds for an acknowledgement is told that this manager is alive.
        """
        self._transport = transport
        self._complete = complete
        self._journal = journal
        self._patience = patience
        self._held: list[tuple[int, StableNode, Message]] = []
        """Each message with the number of changes that the disk must have first."""
        self._unanswered: dict[StableNode, float | None] = {}
        """Peers that wait for an answer, and since when, if that was noted."""

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def send(self, node: StableNode, message: Message) -> bool:
        """Send the message, or hold it until `release`; returns whether it may arrive."""
        message = self._complete(message)
        # An answer that only reports missing entries, or a sign of life, does not depend on the disk.
        if message["type"] not in _OF_THE_DISK or not message.get("success", True):
            return bool(self._transport.send(node, message))
        if len(self._held) >= _HELD_MAX:
            return False
        self._held.append((self._journal.made, node, message))
        if message["type"] == "next_node_idx":
            self._unanswered.setdefault(node, None)
        return True

    @property
    def is_holding(self) -> bool:
        """Whether a message waits for the disk."""
        return bool(self._held)

    def drop(self, node: StableNode) -> None:
        """Drop the peer's messages that wait for `release`."""
        self._held = [held for held in self._held if held[1] != node]

    def release(self, now: float) -> None:
        """Send the messages that the disk allows, and a sign of life to peers that wait; `now` is in seconds."""
        if not self._held:
            # As in most ticks.
            self._unanswered.clear()
            return
        held, self._held = self._held, []
        for made, node, message in held:
            if made <= self._journal.written:
                self._transport.send(node, message)
            else:
                self._held.append((made, node, message))
        waiting = {node for _, node, _ in self._held}
        self._unanswered = {node: since or now for node, since in self._unanswered.items() if node in waiting}
        for node in [
            node for node, since in self._unanswered.items() if since is not None and now - since >= self._patience
        ]:
            # The next sign of life is due when the leader has asked again.
            del self._unanswered[node]
            self._transport.send(node, self._complete(HEARD))
