"""Who may stand for election, who gets a vote, and which old messages count: rules that PySyncObj lacks.

In PySyncObj a follower that misses its leader raises the term at once, and every manager follows a higher term. So a
manager that was cut off or slow deposes a healthy leader when it comes back. Here, as in Ongaro's dissertation (section
9.6) and in etcd's Raft:

- **Pre-vote.** Before it stands, a manager checks whether the others would vote for it, without raising the term. Only
  a majority of such promises lets PySyncObj hold its election.
- **Stickiness.** A manager that hears from a leader, or leads with a majority, neither promises a vote nor gives one,
  unless the leader itself requested the election to transfer leadership.
- **Votes are counted per voter**, so a repeated message is one vote.
- **Responses carry their term**, and those of an earlier term are ignored.
- **A manager whose term is behind is notified.** A deposed leader learns it from the first follower that it contacts,
  and a manager whose term is ahead of the others' is not excluded forever.
- **Succession.** When the connection to the leader breaks, the leader has most likely died. So the pre-vote begins
  after a moment instead of a whole election timeout. If the leader is alive, the others hear it and refuse.
- **An election waits for slow disks.** While a manager's disk does not have its latest vote, it neither stands again
  nor promises a vote. Otherwise the next election would begin before the votes of this one are sent.
- **A manager whose state is damaged never stands** (`raft/corruption_check.py`). It votes, because its log is intact.
- **A manager that is refused because there is a leader also learns who the managers are** (`raft/peer_discovery.py`).
"""

from msgspec import Struct, field

from orchestrator.raft.named_sync_obj import Message, NamedSyncObj
from orchestrator.raft.options import RaftTiming
from orchestrator.raft.peer_discovery import MEMBERS
from orchestrator.raft.stable_node import StableNode

PRE_VOTE, PROMISE, BEHIND = "pre_vote", "promise", "behind"
_NEVER = float("-inf")


class Elections(Struct):
    """One replica's part in elections. Call `before_tick` and `after_tick` around PySyncObj's own tick."""

    replica: NamedSyncObj
    timing: RaftTiming
    stands_by_order: bool = False
    """Whether the leader asked for the election that PySyncObj is about to hold."""
    _heard_leader_at: float = _NEVER
    _promised_term: int = 0
    """The term for which it collects promises; 0 when it does not."""
    _promises: set[str] = field(default_factory=set)
    _voters: tuple[int, set[str]] = (0, set())

    def before_tick(self) -> None:
        """When the election timeout is over, ask for promises, before PySyncObj would raise the term."""
        own = self.replica
        if own.leads or own.election_deadline >= own.now:
            return
        if not own.may_lead:
            own.election_deadline = own.now + own.election_timeout()
            return
        if own.is_handed_over_to:
            self.stands_by_order = True
            return
        if self._has_majority(self._promises) and self._promised_term == own.term + 1:
            self._promised_term = 0
            return
        own.election_deadline = own.now + own.election_timeout()
        if not self._hears_leader():
            own.miss_leader()
        if own.has_vote_on_disk:
            self._ask_for_promises()

    def after_tick(self) -> None:
        """Note that PySyncObj has begun the election, if there was one."""
        self.stands_by_order = False

    def lost_connection(self, peer_id: str) -> None:
        """Stand soon if the peer was the leader."""
        own = self.replica
        if peer_id == own.leader_id and not own.leads:
            soon = own.now + self.timing.succession_delay * own.random()
            own.election_deadline = min(own.election_deadline, soon)

    def admit(self, node: StableNode, message: Message) -> bool:
        """Look at a message before PySyncObj does; returns whether PySyncObj may see it."""
        kind, term, own = message["type"], message.get("term", 0), self.replica
        if kind == PRE_VOTE:
            self._promise(node, message)
        elif kind == PROMISE:
            self._take_promise(node, message)
        elif kind == BEHIND:
            own.follow(term)
        elif kind == "request_vote":
            return self._may_vote(node, message)
        elif kind == "response_vote":
            return self._is_new_voter(node, term)
        elif kind == "next_node_idx":
            own.follow(term)
            return bool(term == own.term)
        elif kind == "append_entries":
            if term < own.term:
                own.tell(node, {"type": BEHIND, "term": own.term})
                return False
            self._heard_leader_at = own.now
            self._promised_term = 0
            return True
        else:
            # A deposed leader would forward the commands in its queue, but they were meant for another term.
            return bool(kind != "apply_command")
        return False

    def _hears_leader(self) -> bool:
        """Whether this manager has heard from a leader recently enough."""
        own = self.replica
        since = own.now - self.timing.election_timeout_min
        if own.leads:
            return own.heard_by_majority(since)
        leader = own.leader_id
        return leader is not None and own.is_connected(leader) and self._heard_leader_at > since

    def _ask_for_promises(self) -> None:
        own = self.replica
        self._promised_term = own.term + 1
        self._promises = {own.own_id}
        if self._has_majority(self._promises):
            self._stand()
            return
        last_term, last_index = own.last_entry
        own.tell_all(
            {"type": PRE_VOTE, "term": self._promised_term, "last_log_term": last_term, "last_log_index": last_index}
        )

    def _promise(self, node: StableNode, message: Message) -> None:
        own, term = self.replica, message["term"]
        if term <= own.term:
            own.tell(node, {"type": BEHIND, "term": own.term})
        elif self._hears_leader():
            # A node must have heard of a leader before it can miss one.
            own.tell(node, {"type": MEMBERS, "members": (own.own_id, *own.peer_ids)})
        elif own.has_vote_on_disk and self._yields_to(node, message):
            # A candidate that got a promise has a moment to use it.
            self._promised_term = 0
            own.election_deadline = max(own.election_deadline, own.now + self.timing.succession_delay)
            own.tell(node, {"type": PROMISE, "term": term})

    def _take_promise(self, node: StableNode, message: Message) -> None:
        own, term = self.replica, message["term"]
        if term != self._promised_term or term != own.term + 1 or str(node.id) not in own.peer_ids:
            return
        self._promises.add(str(node.id))
        if self._has_majority(self._promises):
            self._stand()

    def _stand(self) -> None:
        """Let PySyncObj hold the election in its next tick."""
        self.replica.election_deadline = self.replica.now - 1.0

    def _may_vote(self, node: StableNode, message: Message) -> bool:
        own, term = self.replica, message["term"]
        if term < own.term:
            own.tell(node, {"type": BEHIND, "term": own.term})
            return False
        return bool(message.get("by_order")) or not self._hears_leader()

    def _yields_to(self, node: StableNode, message: Message) -> bool:
        """Whether the other's log is as complete. If both ask for promises at the same time, only one yields."""
        own, other_entry = self.replica, (message["last_log_term"], message["last_log_index"])
        if self._promised_term == own.term + 1:
            return (other_entry, str(node.id)) > (own.last_entry, own.own_id)
        return bool(other_entry >= own.last_entry)

    def _is_new_voter(self, node: StableNode, term: int) -> bool:
        own = self.replica
        if term != own.term or str(node.id) not in own.peer_ids:
            return False
        counted_in, voters = self._voters
        if counted_in != term:
            voters = set()
            self._voters = (term, voters)
        if str(node.id) in voters:
            return False
        voters.add(str(node.id))
        return True

    def _has_majority(self, promises: set[str]) -> bool:
        return 2 * len(promises) > 1 + len(self.replica.peer_ids)
