"""The leader's rounds for linearizable reads, without a network."""

from typing import Any

from orchestrator.raft.read_index import CONFIRM_ACK, CONFIRM_REQUEST, ReadIndex


class Peer:
    def __init__(self, name: str) -> None:
        self.id = name


class Leader:
    """A leader whose followers never respond."""

    now = 0.0
    term = 3
    is_leader = True
    commit_index = 7
    has_committed_in_term = True
    leader_node = None

    def __init__(self, *peer_ids: str) -> None:
        self.peer_ids = peer_ids
        self.sent: list[Any] = []

    def send(self, node: object, message: Any) -> None:
        self.sent.append(message)

    def broadcast(self, message: Any) -> None:
        self.sent.append(message)


def test_read_completes_when_the_last_unresponsive_peer_is_removed() -> None:
    leader, indexes = Leader("n2"), []
    reads = ReadIndex(leader, retry_period=0.1)
    reads.request(indexes.append)
    reads.before_tick()
    assert [message["type"] for message in leader.sent] == [CONFIRM_REQUEST]
    assert indexes == []

    leader.peer_ids = ()
    reads.before_tick()
    assert indexes == [7]
    reads.request(indexes.append)
    assert indexes == [7, 7]


def test_ack_of_a_removed_manager_does_not_count() -> None:
    leader, indexes = Leader("n2", "n3", "n4", "n5"), []
    reads = ReadIndex(leader, retry_period=0.1)
    reads.request(indexes.append)
    reads.intercept(Peer("n2"), {"type": CONFIRM_ACK, "term": 3, "number": 1})
    leader.peer_ids = ("n4", "n5")
    reads.before_tick()
    assert indexes == []
    reads.intercept(Peer("n4"), {"type": CONFIRM_ACK, "term": 3, "number": 1})
    assert indexes == [7]
