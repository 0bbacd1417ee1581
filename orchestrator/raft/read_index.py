"""Linearizable reads without a log entry: Raft's ReadIndex (Ongaro's dissertation, section 6.4). PySyncObj lacks it.

A manager that wants to read requests the commit index from the leader. Before the leader responds, a majority must
confirm, after the request arrived, that it is still in the leader's term. Then no later leader can have acknowledged
anything that the response lacks. Requests that arrive during such a round share the next one.
"""

from collections.abc import Callable

from msgspec import Struct, field

from orchestrator.raft.named_sync_obj import Message, NamedSyncObj
from orchestrator.raft.stable_node import StableNode

Waiting = Callable[[int | None], None]
"""Called with the index that must be applied before the read, or None when this manager does not lead."""

ASK, ANSWER, ROUND, IN_TERM = "read_ask", "read_answer", "read_round", "read_in_term"
QUESTIONS_MAX = 10_000


class ReadIndex(Struct):
    replica: NamedSyncObj
    repeat_period: float
    """After this many seconds an unfinished round asks again: a connection may have broken."""
    _questions: dict[int, Waiting] = field(default_factory=dict)
    """This manager's questions to another leader."""
    _asked: int = 0
    _waiting: list[Waiting] = field(default_factory=list)
    """Questions that arrived during the present round, for the next one."""
    _round: "_Round | None" = None
    _rounds: int = 0

    @property
    def is_asking(self) -> bool:
        """Whether others still have to say that this leader is in their term."""
        return self._round is not None or bool(self._waiting)

    def ask(self, waiting: Waiting) -> None:
        """Find out how far the log is committed now. The answer may never come, so set a deadline."""
        if self.replica.leads:
            self._wait(waiting)
            return
        leader = self.replica.leader_node
        if leader is None or len(self._questions) >= QUESTIONS_MAX:
            waiting(None)
            return
        self._asked += 1
        self._questions[self._asked] = waiting
        self.replica.tell(leader, {"type": ASK, "number": self._asked})

    def fail_all(self) -> None:
        """End all questions: the leader has changed, and will not answer."""
        failed = [*self._questions.values(), *self._waiting, *(self._round.waiting if self._round else ())]
        self._questions.clear()
        self._waiting.clear()
        self._round = None
        for waiting in failed:
            waiting(None)

    def before_tick(self) -> None:
        """Begin a round that waited for the leader's first entry, and repeat messages that may have been lost."""
        if self._round is not None and (not self.replica.leads or self._round.term != self.replica.term):
            self.fail_all()
        if self._round is None:
            self._begin()
        elif self.replica.now - self._round.announced_at > self.repeat_period:
            self._announce(self._round)
        # Those who had yet to answer may have been removed meanwhile: a leader that is alone now hears nobody.
        self._conclude()

    def admit(self, node: StableNode, message: Message) -> bool:
        """Look at a message before PySyncObj does; returns whether PySyncObj may see it."""
        kind = message["type"]
        if kind == ASK:
            self._answer(node, message["number"])
        elif kind == ANSWER:
            waiting = self._questions.pop(message["number"], None)
            if waiting is not None:
                waiting(message["index"])
        elif kind == ROUND:
            if message["term"] == self.replica.term:
                self.replica.tell(node, {"type": IN_TERM, "term": message["term"], "number": message["number"]})
        elif kind == IN_TERM:
            self._count(node, message)
        else:
            return True
        return False

    def _answer(self, node: StableNode, number: int) -> None:
        def answer(index: int | None) -> None:
            self.replica.tell(node, {"type": ANSWER, "number": number, "index": index})

        if self.replica.leads:
            self._wait(answer)
        else:
            answer(None)

    def _wait(self, waiting: Waiting) -> None:
        if len(self._waiting) >= QUESTIONS_MAX:
            waiting(None)
            return
        self._waiting.append(waiting)
        self._begin()

    def _begin(self) -> None:
        """Start the next round, if one is due and none is under way."""
        if self._round is not None or not self._waiting:
            return
        if not self.replica.leads or not self.replica.has_committed_in_term:
            return
        self._rounds += 1
        waiting, self._waiting = self._waiting, []
        self._round = _Round(self._rounds, self.replica.term, self.replica.commit_index, waiting)
        self._announce(self._round)
        self._conclude()

    def _announce(self, round_: "_Round") -> None:
        round_.announced_at = self.replica.now
        self.replica.tell_all({"type": ROUND, "term": round_.term, "number": round_.number})

    def _count(self, node: StableNode, message: Message) -> None:
        round_ = self._round
        if round_ is None or (message["term"], message["number"]) != (round_.term, round_.number):
            return
        round_.in_term.add(str(node.id))
        self._conclude()

    def _conclude(self) -> None:
        round_ = self._round
        if round_ is None or not self.replica.leads or self.replica.term != round_.term:
            return
        peer_ids = self.replica.peer_ids
        if 2 * (1 + len(round_.in_term.intersection(peer_ids))) > 1 + len(peer_ids):
            self._round = None
            for waiting in round_.waiting:
                waiting(round_.index)
            self._begin()


class _Round(Struct):
    number: int
    term: int
    index: int
    waiting: list[Waiting]
    announced_at: float = 0.0
    in_term: set[str] = field(default_factory=set)
