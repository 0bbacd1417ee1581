"""Election rules that PySyncObj lacks: when a manager campaigns, when it grants a vote, and which messages are stale.

In PySyncObj a follower increments its term as soon as its election timeout expires, and every manager adopts a higher
term. So a partitioned or slow manager deposes a healthy leader when it returns. This module follows Ongaro's
dissertation (section 9.6) and etcd's Raft:

- **Pre-vote.** Before it campaigns, a manager checks whether its peers would vote for it, without incrementing the
  term. PySyncObj starts the election only after a quorum has granted a pre-vote.
- **Leader stickiness.** A follower with a live leader, or a leader with an active quorum, grants neither pre-votes nor
  votes, except in a leadership transfer.
- **Votes are counted per voter**, so a duplicate message counts once.
- **Responses carry their term**, and those of an earlier term are ignored.
- **A sender with a stale term is notified.** A deposed leader learns the new term from the first follower that it
  contacts, and a manager whose term is ahead of the others' is not excluded forever.
- **Fast failover.** When the connection to the leader breaks, the leader has most likely died. So the pre-vote starts
  after a short delay instead of a full election timeout. If the leader is alive, the other followers reject it.
- **Elections wait for slow disks.** Until its latest vote is durable, a manager neither campaigns again nor grants a
  pre-vote. Otherwise the next election would start before the votes of this one are sent.
- **A manager whose state is corrupt never campaigns** (`raft/corruption_check.py`). It votes, because its log is
  intact.
- **A pre-vote that is rejected because there is a leader returns the member list** (`raft/peer_discovery.py`).
"""

from msgspec import Struct, field

from orchestrator.raft.options import RaftTiming
from orchestrator.raft.peer_discovery import MEMBERS
from orchestrator.raft.replica_base import Message, ReplicaBase
from orchestrator.raft.stable_node import StableNode

PRE_VOTE, PRE_VOTE_GRANTED, STALE_TERM = "pre_vote", "promise", "behind"
_NEVER = float("-inf")


class Elections(Struct):
    """One replica's election state. Call `before_tick` and `after_tick` around PySyncObj's own tick."""

    replica: ReplicaBase
    timing: RaftTiming
    is_transfer_election: bool = False
    """Whether the election that PySyncObj is about to start is a leadership transfer."""
    _leader_contact_at: float = _NEVER
    _pre_vote_term: int = 0
    """The term of the pre-vote in progress; 0 if there is none."""
    _pre_votes: set[str] = field(default_factory=set)
    _votes_received: tuple[int, set[str]] = (0, set())

    def before_tick(self) -> None:
        """Start a pre-vote when the election timeout has expired, before PySyncObj would increment the term."""
        replica = self.replica
        if replica.is_leader or replica.election_deadline >= replica.now:
            return
        if not replica.is_electable:
            replica.election_deadline = replica.now + replica.election_timeout()
            return
        if replica.is_transfer_target:
            self.is_transfer_election = True
            return
        if self._has_quorum(self._pre_votes) and self._pre_vote_term == replica.term + 1:
            self._pre_vote_term = 0
            return
        replica.election_deadline = replica.now + replica.election_timeout()
        if not self._has_live_leader():
            replica.forget_leader()
        if replica.is_vote_durable:
            self._start_pre_vote()

    def after_tick(self) -> None:
        """Clear the transfer flag: PySyncObj has started the election, if one was due."""
        self.is_transfer_election = False

    def on_disconnect(self, peer_id: str) -> None:
        """Campaign soon if the disconnected peer was the leader."""
        replica = self.replica
        if peer_id == replica.leader_id and not replica.is_leader:
            soon = replica.now + self.timing.failover_election_jitter * replica.random()
            replica.election_deadline = min(replica.election_deadline, soon)

    def intercept(self, node: StableNode, message: Message) -> bool:
        """Handle a message before PySyncObj does; returns whether to pass it on to PySyncObj."""
        kind, term, replica = message["type"], message.get("term", 0), self.replica
        if kind == PRE_VOTE:
            self._on_pre_vote_request(node, message)
        elif kind == PRE_VOTE_GRANTED:
            self._on_pre_vote_granted(node, message)
        elif kind == STALE_TERM:
            replica.become_follower(term)
        elif kind == "request_vote":
            return self._may_vote(node, message)
        elif kind == "response_vote":
            return self._record_vote(node, term)
        elif kind == "next_node_idx":
            replica.become_follower(term)
            return bool(term == replica.term)
        elif kind == "append_entries":
            if term < replica.term:
                replica.send(node, {"type": STALE_TERM, "term": replica.term})
                return False
            self._leader_contact_at = replica.now
            self._pre_vote_term = 0
            return True
        else:
            # A deposed leader would forward the commands in its queue, but they were meant for another term.
            return bool(kind != "apply_command")
        return False

    def _has_live_leader(self) -> bool:
        """Whether a leader was active within the minimum election timeout."""
        replica = self.replica
        since = replica.now - self.timing.election_timeout_min
        if replica.is_leader:
            return replica.has_active_quorum(since)
        leader = replica.leader_id
        return leader is not None and replica.is_connected(leader) and self._leader_contact_at > since

    def _start_pre_vote(self) -> None:
        replica = self.replica
        self._pre_vote_term = replica.term + 1
        self._pre_votes = {replica.own_id}
        if self._has_quorum(self._pre_votes):
            self._campaign()
            return
        last_term, last_index = replica.last_entry
        replica.broadcast(
            {"type": PRE_VOTE, "term": self._pre_vote_term, "last_log_term": last_term, "last_log_index": last_index}
        )

    def _on_pre_vote_request(self, node: StableNode, message: Message) -> None:
        replica, term = self.replica, message["term"]
        if term <= replica.term:
            replica.send(node, {"type": STALE_TERM, "term": replica.term})
        elif self._has_live_leader():
            # The sender may not know that the leader is a member, and would then reject its messages.
            replica.send(node, {"type": MEMBERS, "members": (replica.own_id, *replica.peer_ids)})
        elif replica.is_vote_durable and self._should_grant_pre_vote(node, message):
            # Give the candidate time to start its election.
            self._pre_vote_term = 0
            replica.election_deadline = max(
                replica.election_deadline, replica.now + self.timing.failover_election_jitter
            )
            replica.send(node, {"type": PRE_VOTE_GRANTED, "term": term})

    def _on_pre_vote_granted(self, node: StableNode, message: Message) -> None:
        replica, term = self.replica, message["term"]
        if term != self._pre_vote_term or term != replica.term + 1 or str(node.id) not in replica.peer_ids:
            return
        self._pre_votes.add(str(node.id))
        if self._has_quorum(self._pre_votes):
            self._campaign()

    def _campaign(self) -> None:
        """Make PySyncObj start the election in its next tick."""
        self.replica.election_deadline = self.replica.now - 1.0

    def _may_vote(self, node: StableNode, message: Message) -> bool:
        replica, term = self.replica, message["term"]
        if term < replica.term:
            replica.send(node, {"type": STALE_TERM, "term": replica.term})
            return False
        return bool(message.get("by_order")) or not self._has_live_leader()

    def _should_grant_pre_vote(self, node: StableNode, message: Message) -> bool:
        """Whether the candidate's log is at least as up to date. Of two concurrent pre-candidates, only one yields."""
        replica, other_entry = self.replica, (message["last_log_term"], message["last_log_index"])
        if self._pre_vote_term == replica.term + 1:
            return (other_entry, str(node.id)) > (replica.last_entry, replica.own_id)
        return bool(other_entry >= replica.last_entry)

    def _record_vote(self, node: StableNode, term: int) -> bool:
        replica = self.replica
        if term != replica.term or str(node.id) not in replica.peer_ids:
            return False
        counted_in, voters = self._votes_received
        if counted_in != term:
            voters = set()
            self._votes_received = (term, voters)
        if str(node.id) in voters:
            return False
        voters.add(str(node.id))
        return True

    def _has_quorum(self, votes: set[str]) -> bool:
        return 2 * len(votes) > 1 + len(self.replica.peer_ids)
