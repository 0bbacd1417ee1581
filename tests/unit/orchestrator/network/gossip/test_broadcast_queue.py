"""Which updates the broadcast queue transmits, and how often."""

from orchestrator.network.gossip.members_rules import BroadcastQueue
from orchestrator.network.gossip.message_rules import MemberState, Update

ALIVE, SUSPECT, DEAD = MemberState.ALIVE, MemberState.SUSPECT, MemberState.DEAD


def drained(queue: BroadcastQueue, members: int = 4) -> list[Update]:
    sent: list[Update] = []
    while len(queue):
        sent += queue.take(16, members)
    return sent


def test_transmit_limit_grows_with_the_cluster_size() -> None:
    counts = []
    for members in (2, 9, 50, 500):
        queue = BroadcastQueue()
        queue.add(Update("a", DEAD, 1))
        counts.append(len(drained(queue, members)))
    assert counts == [4, 4, 8, 12]


def test_least_transmitted_update_comes_first() -> None:
    queue = BroadcastQueue()
    queue.add(Update("a", DEAD, 1))
    queue.take(1, 4)
    queue.add(Update("b", DEAD, 1))
    assert queue.take(1, 4) == (Update("b", DEAD, 1),)


def test_newer_update_invalidates_older_ones() -> None:
    queue = BroadcastQueue()
    queue.add(Update("a", SUSPECT, 1, "b"))
    queue.add(Update("a", SUSPECT, 1, "c"))
    queue.add(Update("a", ALIVE, 2))
    assert set(drained(queue)) == {Update("a", ALIVE, 2)}


def test_each_confirmation_of_a_suspicion_is_broadcast() -> None:
    queue = BroadcastQueue()
    for suspecter in ("b", "c", "b"):
        queue.add(Update("a", SUSPECT, 1, suspecter))
    assert queue.take(16, 4) == (Update("a", SUSPECT, 1, "c"), Update("a", SUSPECT, 1, "b"))


def test_updates_about_a_removed_member_are_dropped() -> None:
    queue = BroadcastQueue()
    queue.add(Update("a", DEAD, 1))
    queue.forget("a")
    assert len(queue) == 0
