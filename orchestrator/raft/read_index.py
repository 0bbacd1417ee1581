"""Linearizable reads without a log entry: Raft's ReadIndex (Ongaro's dissertation, section 6.4). PySyncObj lacks it.

A manager that wants to read requests the commit index from the leader. Before the leader responds, a majority must
confirm, after the request arrived, that it is still in the leader's term. Then no later leader can have acknowledged
anything that the response lacks. Requests that arrive during such a round share the next one.
"""

from collections.abc import Callable

from msgspec import Struct, field

from orchestrator.raft.replica_base import Message, ReplicaBase
from orchestrator.raft.stable_node import StableNode

ReadCallback = Callable[[int | None], None]
"""Called with the index that must be applied before the read, or None if there is no leader to provide it."""

READ_REQUEST, READ_RESPONSE, CONFIRM_REQUEST, CONFIRM_ACK = "read_ask", "read_answer", "read_round", "read_in_term"
PENDING_READS_MAX = 10_000


class ReadIndex(Struct):
    replica: ReplicaBase
    retry_period: float
    """After this many seconds an unfinished round is broadcast again: a connection may have broken."""
    _requests: dict[int, ReadCallback] = field(default_factory=dict)
    """On a follower: its in-flight requests to the leader, by number."""
    _last_request: int = 0
    _queued: list[ReadCallback] = field(default_factory=list)
    """On the leader: requests that arrived during the current round, and wait for the next."""
    _round: "_Round | None" = None
    _rounds: int = 0

    @property
    def has_pending_reads(self) -> bool:
        """Whether reads wait for a quorum to confirm this leader's term."""
        return self._round is not None or bool(self._queued)

    def request(self, callback: ReadCallback) -> None:
        """Request the current commit index. The callback may never be called, so the caller needs a timeout."""
        if self.replica.is_leader:
            self._enqueue(callback)
            return
        leader = self.replica.leader_node
        if leader is None or len(self._requests) >= PENDING_READS_MAX:
            callback(None)
            return
        self._last_request += 1
        self._requests[self._last_request] = callback
        self.replica.send(leader, {"type": READ_REQUEST, "number": self._last_request})

    def fail_all(self) -> None:
        """Fail all requests: the leader has changed, and no response will come."""
        failed = [*self._requests.values(), *self._queued, *(self._round.callbacks if self._round else ())]
        self._requests.clear()
        self._queued.clear()
        self._round = None
        for callback in failed:
            callback(None)

    def before_tick(self) -> None:
        """Start a round that waited for the leader's first entry, and resend messages that may have been lost."""
        if self._round is not None and (not self.replica.is_leader or self._round.term != self.replica.term):
            self.fail_all()
        if self._round is None:
            self._start_round()
        elif self.replica.now - self._round.sent_at > self.retry_period:
            self._broadcast(self._round)
        # Peers that have not responded may have been removed since, and a leader without peers gets no message that
        # would finish the round.
        self._finish_round()

    def intercept(self, node: StableNode, message: Message) -> bool:
        """Handle a message before PySyncObj does; returns whether to pass it on to PySyncObj."""
        kind = message["type"]
        if kind == READ_REQUEST:
            self._on_request(node, message["number"])
        elif kind == READ_RESPONSE:
            callback = self._requests.pop(message["number"], None)
            if callback is not None:
                callback(message["index"])
        elif kind == CONFIRM_REQUEST:
            if message["term"] == self.replica.term:
                self.replica.send(node, {"type": CONFIRM_ACK, "term": message["term"], "number": message["number"]})
        elif kind == CONFIRM_ACK:
            self._on_ack(node, message)
        else:
            return True
        return False

    def _on_request(self, node: StableNode, request_id: int) -> None:
        def respond(index: int | None) -> None:
            self.replica.send(node, {"type": READ_RESPONSE, "number": request_id, "index": index})

        if self.replica.is_leader:
            self._enqueue(respond)
        else:
            respond(None)

    def _enqueue(self, callback: ReadCallback) -> None:
        if len(self._queued) >= PENDING_READS_MAX:
            callback(None)
            return
        self._queued.append(callback)
        self._start_round()

    def _start_round(self) -> None:
        """Start the next round, if one is due and none is in progress."""
        if self._round is not None or not self._queued:
            return
        if not self.replica.is_leader or not self.replica.has_committed_in_term:
            return
        self._rounds += 1
        callbacks, self._queued = self._queued, []
        self._round = _Round(self._rounds, self.replica.term, self.replica.commit_index, callbacks)
        self._broadcast(self._round)
        self._finish_round()

    def _broadcast(self, round_: "_Round") -> None:
        round_.sent_at = self.replica.now
        self.replica.broadcast({"type": CONFIRM_REQUEST, "term": round_.term, "number": round_.number})

    def _on_ack(self, node: StableNode, message: Message) -> None:
        round_ = self._round
        if round_ is None or (message["term"], message["number"]) != (round_.term, round_.number):
            return
        round_.acks.add(str(node.id))
        self._finish_round()

    def _finish_round(self) -> None:
        round_ = self._round
        if round_ is None or not self.replica.is_leader or self.replica.term != round_.term:
            return
        peer_ids = self.replica.peer_ids
        if 2 * (1 + len(round_.acks.intersection(peer_ids))) > 1 + len(peer_ids):
            self._round = None
            for callback in round_.callbacks:
                callback(round_.index)
            self._start_round()


class _Round(Struct):
    number: int
    term: int
    index: int
    callbacks: list[ReadCallback]
    sent_at: float = 0.0
    acks: set[str] = field(default_factory=set)
