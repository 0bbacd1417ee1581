"""Wraps PySyncObj's transport so that no acknowledgement or vote is sent before it is durable.

PySyncObj acknowledges an entry as soon as it is in memory, and votes immediately. Here such a message waits until the
disk has every change that was made before it. Other messages are sent immediately: a leader may send an entry while its
own disk writes it. While its disk is slow, a follower sends heartbeat responses, so that the leader knows it is alive.
This layer also adds the fields that PySyncObj's messages lack: see `elections` and `log_matching`.
"""

from collections.abc import Callable
from typing import Any

from orchestrator.raft.background_journal import BackgroundJournal
from orchestrator.raft.log_matching import HEARTBEAT_RESPONSE
from orchestrator.raft.replica_base import Message
from orchestrator.raft.stable_node import StableNode

_HELD_MAX = 10_000
"""Limit on queued messages. Further ones are dropped, as a network may do, and the sender retries."""
_NEED_DURABILITY = ("next_node_idx", "request_vote", "response_vote")


class DurableTransport:
    """A proxy for PySyncObj's transport that overrides only `send`."""

    def __init__(
        self,
        transport: Any,
        add_fields: Callable[[Message], Message],
        journal: BackgroundJournal,
        heartbeat_after: float,
    ) -> None:
        """`add_fields` adds the fields that PySyncObj leaves out.

        A peer that has waited `heartbeat_after` seconds for an acknowledgement gets a heartbeat response.
        """
        self._transport = transport
        self._add_fields = add_fields
        self._journal = journal
        self._heartbeat_after = heartbeat_after
        self._queued: list[tuple[int, StableNode, Message]] = []
        """Queued messages, each with the number of journal changes that must be durable first."""
        self._awaiting_ack: dict[StableNode, float | None] = {}
        """Peers that wait for an acknowledgement, and since when; None until the next `release`."""

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def send(self, node: StableNode, message: Message) -> bool:
        """Send the message, or queue it until `release`; returns whether it may arrive."""
        message = self._add_fields(message)
        # Rejections and heartbeat responses do not depend on the disk.
        if message["type"] not in _NEED_DURABILITY or not message.get("success", True):
            return bool(self._transport.send(node, message))
        if len(self._queued) >= _HELD_MAX:
            return False
        self._queued.append((self._journal.write_seq, node, message))
        if message["type"] == "next_node_idx":
            self._awaiting_ack.setdefault(node, None)
        return True

    @property
    def has_queued_messages(self) -> bool:
        """Whether a message waits for the disk."""
        return bool(self._queued)

    def drop(self, node: StableNode) -> None:
        """Drop the peer's messages that wait for `release`."""
        self._queued = [queued for queued in self._queued if queued[1] != node]

    def release(self, now: float) -> None:
        """Send the messages that are now durable, and heartbeat responses to waiting peers. `now` is in seconds."""
        if not self._queued:
            # Fast path for most ticks.
            self._awaiting_ack.clear()
            return
        queued, self._queued = self._queued, []
        for required, node, message in queued:
            if required <= self._journal.durable_seq:
                self._transport.send(node, message)
            else:
                self._queued.append((required, node, message))
        waiting = {node for _, node, _ in self._queued}
        self._awaiting_ack = {node: since or now for node, since in self._awaiting_ack.items() if node in waiting}
        for node in [
            node
            for node, since in self._awaiting_ack.items()
            if since is not None and now - since >= self._heartbeat_after
        ]:
            # The next heartbeat response is due only after the leader's next request.
            del self._awaiting_ack[node]
            self._transport.send(node, self._add_fields(HEARTBEAT_RESPONSE))
