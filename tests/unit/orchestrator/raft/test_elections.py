"""Pre-vote, leader stickiness, and the filtering of stale messages."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import pytest

from orchestrator.raft.elections import PRE_VOTE, PRE_VOTE_GRANTED, STALE_TERM, Elections
from orchestrator.raft.options import RaftTiming
from orchestrator.raft.peer_discovery import MEMBERS
from orchestrator.raft.stable_node import StableNode

PEERS = ("p1:1", "p2:1", "p3:1", "p4:1")
NODES = {peer: StableNode(peer) for peer in PEERS}


@dataclass
class FakeReplica:
    """A follower of p1 in term 5, one of five managers, with entries up to (5, 9)."""

    now: float = 100.0
    own_id: str = "own:1"
    term: int = 5
    is_leader: bool = False
    leader_id: str | None = "p1:1"
    peer_ids: tuple[str, ...] = PEERS
    last_entry: tuple[int, int] = (5, 9)
    is_vote_durable: bool = True
    is_electable: bool = True
    is_transfer_target: bool = False
    election_deadline: float = 101.0
    is_quorum_active: bool = True
    connected: set[str] = field(default_factory=lambda: set(PEERS))
    sent: list[tuple[str, Mapping[str, Any]]] = field(default_factory=list)

    def is_connected(self, peer_id: str) -> bool:
        return peer_id in self.connected

    def has_active_quorum(self, since: float) -> bool:
        return self.is_quorum_active

    def election_timeout(self) -> float:
        return 1.0

    def random(self) -> float:
        return 0.5

    def become_follower(self, term: int) -> None:
        if term > self.term:
            self.term, self.is_leader, self.leader_id = term, False, None

    def forget_leader(self) -> None:
        self.leader_id = None

    def send(self, node: StableNode, message: Mapping[str, Any]) -> None:
        self.sent.append((str(node.id), message))

    def broadcast(self, message: Mapping[str, Any]) -> None:
        self.sent += [(peer, message) for peer in self.peer_ids]


def elections(replica: FakeReplica) -> Elections:
    """The election state of a follower that has just received a heartbeat."""
    created = Elections(replica, RaftTiming())
    assert created.intercept(NODES["p1:1"], {"type": "append_entries", "term": 5})
    return created


def vote_request(term: int = 6, last: tuple[int, int] = (5, 9), kind: str = PRE_VOTE, **more: Any) -> dict[str, Any]:
    return {"type": kind, "term": term, "last_log_term": last[0], "last_log_index": last[1], **more}


def expire_leader(replica: FakeReplica) -> None:
    """Advance the clock beyond every election timeout."""
    replica.now += 10.0


def test_pre_vote_is_rejected_while_the_leader_is_live() -> None:
    replica = FakeReplica()
    assert not elections(replica).intercept(NODES["p2:1"], vote_request())
    assert replica.sent == [("p2:1", {"type": MEMBERS, "members": ("own:1", *PEERS)})]


@pytest.mark.parametrize("reason", ["silence", "broken connection", "no leader"])
def test_pre_vote_is_granted_without_a_live_leader(reason: str) -> None:
    replica = FakeReplica()
    tested = elections(replica)
    if reason == "silence":
        expire_leader(replica)
    elif reason == "broken connection":
        replica.connected.discard("p1:1")
    else:
        replica.leader_id = None
    tested.intercept(NODES["p2:1"], vote_request())
    assert replica.sent == [("p2:1", {"type": PRE_VOTE_GRANTED, "term": 6})]


def test_pre_vote_is_rejected_for_a_shorter_log() -> None:
    replica = FakeReplica(leader_id=None)
    elections(replica).intercept(NODES["p2:1"], vote_request(last=(5, 8)))
    assert replica.sent == []


def test_pre_vote_in_a_stale_term_returns_the_current_term() -> None:
    replica = FakeReplica(leader_id=None)
    elections(replica).intercept(NODES["p2:1"], vote_request(term=5))
    assert replica.sent == [("p2:1", {"type": STALE_TERM, "term": 5})]


def test_leader_with_an_active_quorum_grants_no_vote() -> None:
    replica = FakeReplica(is_leader=True, leader_id="own:1")
    tested = Elections(replica, RaftTiming())
    assert not tested.intercept(NODES["p2:1"], vote_request(kind="request_vote"))
    assert tested.intercept(NODES["p2:1"], vote_request(kind="request_vote", by_order=True))
    replica.is_quorum_active = False
    assert tested.intercept(NODES["p2:1"], vote_request(kind="request_vote"))


def test_no_pre_vote_is_granted_or_requested_until_the_vote_is_durable() -> None:
    """Otherwise the next election would start before slow disks release the votes of this one."""
    replica = FakeReplica(is_vote_durable=False)
    tested = elections(replica)
    expire_leader(replica)
    tested.before_tick()
    tested.intercept(NODES["p2:1"], vote_request())
    assert replica.sent == []
    assert replica.election_deadline > replica.now
    replica.is_vote_durable = True
    tested.intercept(NODES["p2:1"], vote_request())
    assert [message["type"] for _, message in replica.sent] == [PRE_VOTE_GRANTED]


def test_quorum_of_pre_votes_starts_the_election() -> None:
    replica = FakeReplica()
    tested = elections(replica)
    expire_leader(replica)
    tested.before_tick()
    assert replica.leader_id is None
    assert [(peer, message["type"]) for peer, message in replica.sent] == [(peer, PRE_VOTE) for peer in PEERS]
    for _ in range(5):
        assert not tested.intercept(NODES["p2:1"], {"type": PRE_VOTE_GRANTED, "term": 6})
    assert replica.election_deadline > replica.now
    tested.intercept(NODES["p3:1"], {"type": PRE_VOTE_GRANTED, "term": 6})
    assert replica.election_deadline < replica.now
    tested.before_tick()
    assert replica.election_deadline < replica.now, "PySyncObj must start the election in this tick"


@pytest.mark.parametrize(
    ("own_id", "last", "yields"),
    [("own:1", (5, 9), True), ("q:1", (5, 9), False), ("q:1", (5, 10), True), ("own:1", (5, 8), False)],
)
def test_one_of_two_concurrent_pre_candidates_yields(own_id: str, last: tuple[int, int], yields: bool) -> None:
    replica = FakeReplica(own_id=own_id)
    tested = elections(replica)
    expire_leader(replica)
    tested.before_tick()
    replica.sent.clear()
    tested.intercept(NODES["p2:1"], vote_request(last=last))
    assert bool(replica.sent) is yields
    for peer in PEERS:
        tested.intercept(NODES[peer], {"type": PRE_VOTE_GRANTED, "term": 6})
    assert (replica.election_deadline < replica.now) is not yields


def test_pre_votes_for_another_term_do_not_count() -> None:
    replica = FakeReplica()
    tested = elections(replica)
    expire_leader(replica)
    tested.before_tick()
    for peer in PEERS:
        tested.intercept(NODES[peer], {"type": PRE_VOTE_GRANTED, "term": 7})
    assert replica.election_deadline > replica.now


def test_heartbeat_cancels_the_pre_vote() -> None:
    replica = FakeReplica()
    tested = elections(replica)
    expire_leader(replica)
    tested.before_tick()
    tested.intercept(NODES["p1:1"], {"type": "append_entries", "term": 5})
    for peer in PEERS:
        tested.intercept(NODES[peer], {"type": PRE_VOTE_GRANTED, "term": 6})
    assert replica.election_deadline > replica.now


def test_a_vote_counts_once_per_voter_and_term() -> None:
    replica = FakeReplica(term=6)
    tested = Elections(replica, RaftTiming())
    vote = {"type": "response_vote", "term": 6}
    assert tested.intercept(NODES["p2:1"], vote)
    assert not tested.intercept(NODES["p2:1"], vote)
    assert tested.intercept(NODES["p3:1"], vote)
    assert not tested.intercept(StableNode("stranger:1"), vote)
    assert not tested.intercept(NODES["p4:1"], {"type": "response_vote", "term": 5})
    replica.term = 7
    assert tested.intercept(NODES["p2:1"], {"type": "response_vote", "term": 7})


def test_responses_of_a_stale_term_are_ignored() -> None:
    replica = FakeReplica(is_leader=True)
    tested = Elections(replica, RaftTiming())
    assert tested.intercept(NODES["p2:1"], {"type": "next_node_idx", "term": 5})
    assert not tested.intercept(NODES["p2:1"], {"type": "next_node_idx", "term": 4})


def test_deposed_leader_learns_the_term_from_a_follower() -> None:
    replica = FakeReplica(term=6)
    tested = Elections(replica, RaftTiming())
    assert not tested.intercept(NODES["p1:1"], {"type": "append_entries", "term": 5})
    assert replica.sent == [("p1:1", {"type": STALE_TERM, "term": 6})]
    leader = FakeReplica(is_leader=True)
    assert not Elections(leader, RaftTiming()).intercept(NODES["p2:1"], {"type": STALE_TERM, "term": 6})
    assert (leader.term, leader.is_leader) == (6, False)


def test_leader_disconnect_shortens_the_election_timeout() -> None:
    replica = FakeReplica()
    tested = elections(replica)
    tested.on_disconnect("p2:1")
    assert replica.election_deadline == 101.0
    tested.on_disconnect("p1:1")
    assert 100.0 < replica.election_deadline <= 100.0 + RaftTiming().failover_election_jitter


def test_leadership_transfer_skips_the_pre_vote() -> None:
    replica = FakeReplica(is_transfer_target=True, election_deadline=0.0)
    tested = elections(replica)
    tested.before_tick()
    assert tested.is_transfer_election
    assert replica.election_deadline == 0.0
    tested.after_tick()
    assert not tested.is_transfer_election
