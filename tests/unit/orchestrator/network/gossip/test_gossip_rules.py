"""SWIM on one node and on a few. tests/simulation covers many nodes, with packet loss and faults."""

import random
import statistics

from orchestrator.network.gossip.gossip_rules import MAX_HEALTH_SCORE, Gossip, Outcome
from orchestrator.network.gossip.message_rules import Kind, MemberState, Message, Update
from tests.fakes.simulated_gossip import SimulatedGossip

DEADLINE_S = 20.0


def a_node(*others: str) -> Gossip:
    node = Gossip("me", 7, random.Random(1).random)
    node.set_members(0.0, ["me", *others])
    return node


def ack_for(message: Message, sender: str, number: int = 1, *updates: Update) -> Message:
    return Message(sender, 99, number, Kind.ACK, 0, message.sequence, updates=updates)


def next_ping(node: Gossip) -> tuple[str, Message]:
    """Advance the node to its next ping."""
    for _ in range(100):
        for to, message in node.tick(node.wake_at).outgoing:
            if message.kind is Kind.PING:
                return to, message
    raise AssertionError("the node sent no ping")


def handshake(node: Gossip, *others: str) -> None:
    """Prove the other members' sessions to the node."""
    waiting = set(others)
    while waiting:
        to, ping = next_ping(node)
        node.receive(node.wake_at, ack_for(ping, to, 1 if to in waiting else 1000))
        waiting.discard(to)


def test_single_node_has_no_timers() -> None:
    assert a_node().wake_at == float("inf")


def test_ping_is_acknowledged_with_its_sequence_number() -> None:
    node = a_node("a")
    handshake(node, "a")
    outcome = node.receive(node.wake_at, Message("a", 99, 2, Kind.PING, 0, 1234))
    assert [(to, message.kind, message.sequence) for to, message in outcome.outgoing] == [("a", Kind.ACK, 1234)]


def test_unresponsive_member_is_probed_indirectly_and_then_suspected() -> None:
    node = a_node("a", "b", "c")
    handshake(node, "a", "b", "c")
    unresponsive, ping = next_ping(node)
    requests: list[tuple[str, str]] = []
    suspected: list[str] = []
    number = 5000
    while not suspected:
        outcome = node.tick(node.wake_at)
        suspected += [change.member for change in outcome.changes if change.state is MemberState.SUSPECT]
        for to, message in outcome.outgoing:
            number += 1
            if message.kind is Kind.PING_REQUEST and message.sequence == ping.sequence:
                requests.append((to, message.target))
            elif message.kind is Kind.PING and to != unresponsive:
                node.receive(node.wake_at, ack_for(message, to, number))
    assert suspected == [unresponsive]
    assert sorted(requests) == [(relay, unresponsive) for relay in sorted({"a", "b", "c"} - {unresponsive})]


def test_relay_forwards_the_ack_or_sends_a_nack() -> None:
    node = a_node("a", "b")
    handshake(node, "a", "b")
    now = node.wake_at
    outcome = node.receive(now, Message("a", 99, 2000, Kind.PING_REQUEST, 0, 77, "b"))
    ((to, ping),) = outcome.outgoing
    assert (to, ping.kind) == ("b", Kind.PING)
    relayed = node.receive(now, ack_for(ping, "b", 2000)).outgoing
    assert [(to, message.kind, message.sequence) for to, message in relayed] == [("a", Kind.ACK, 77)]

    node.receive(now, Message("a", 99, 2001, Kind.PING_REQUEST, 0, 78, "b"))
    nacks: list[tuple[str, int]] = []
    while not nacks:
        sends = node.tick(node.wake_at).outgoing
        nacks = [(to, message.sequence) for to, message in sends if message.kind is Kind.NACK]
    assert nacks == [("a", 78)]


def test_suspected_node_refutes_with_a_higher_incarnation() -> None:
    node = a_node("a")
    handshake(node, "a")
    suspicion = Update("me", MemberState.SUSPECT, 0, "a")
    outcome = node.receive(node.wake_at, Message("a", 99, 2, Kind.PING, 0, 5, updates=(suspicion,)))
    ((_, ack),) = outcome.outgoing
    assert ack.incarnation == 1
    assert Update("me", MemberState.ALIVE, 1) in ack.updates


def test_higher_incarnation_overrides_and_stale_update_is_ignored() -> None:
    node = a_node("a", "b")
    handshake(node, "a", "b")
    node.receive(node.wake_at, Message("b", 99, 2000, Kind.GOSSIP, 0, updates=(Update("a", MemberState.DEAD, 0, "b"),)))
    assert node.dead == {"a"}
    refuted = Message("b", 99, 2001, Kind.GOSSIP, 0, updates=(Update("a", MemberState.ALIVE, 1),))
    assert [(c.member, c.state) for c in node.receive(node.wake_at, refuted).changes] == [("a", MemberState.ALIVE)]
    node.receive(node.wake_at, Message("b", 99, 2002, Kind.GOSSIP, 0, updates=(Update("a", MemberState.DEAD, 0, "b"),)))
    assert node.dead == frozenset()


def test_every_message_to_a_dead_member_includes_its_state() -> None:
    node = a_node("a", "b")
    handshake(node, "a", "b")
    node.receive(node.wake_at, Message("b", 99, 2000, Kind.GOSSIP, 0, updates=(Update("a", MemberState.DEAD, 3, "b"),)))
    for number in range(2001, 2020):
        ((_, ack),) = node.receive(node.wake_at, Message("a", 99, number, Kind.PING, 3, 5)).outgoing
        assert ack.updates[0] == Update("a", MemberState.DEAD, 3, "me")


def test_member_that_never_responded_is_not_suspected() -> None:
    world = SimulatedGossip(4, seed=1)
    for name in world.names[1:]:
        world.start(name)
    world.kill("n0")
    world.run(10)
    assert world.state_changes == []


def test_replayed_message_is_dropped() -> None:
    node = a_node("a", "b")
    handshake(node, "a", "b")
    gossip = Message("b", 99, 3000, Kind.GOSSIP, 0, updates=(Update("a", MemberState.SUSPECT, 0, "b"),))
    assert node.receive(node.wake_at, gossip).changes
    cleared = Message("b", 99, 3001, Kind.GOSSIP, 0, updates=(Update("a", MemberState.ALIVE, 1),))
    node.receive(node.wake_at, cleared)
    again = node.receive(node.wake_at, gossip)
    assert (again.dropped, again.changes, again.outgoing) == ("replayed", (), ())


def test_session_is_trusted_only_after_it_acknowledges_a_ping() -> None:
    node = a_node("a", "b")
    handshake(node, "a", "b")
    recorded = Message("b", 55, 9, Kind.GOSSIP, 0, updates=(Update("a", MemberState.DEAD, 0, "b"),))
    outcome = node.receive(node.wake_at, recorded)
    assert outcome.dropped == "unproven"
    assert outcome.changes == ()
    ((to, handshake_ping),) = outcome.outgoing
    assert (to, handshake_ping.kind) == ("b", Kind.PING)
    proof = Message("b", 55, 10, Kind.ACK, 0, handshake_ping.sequence)
    assert node.receive(node.wake_at, proof).dropped == ""
    later = Message("b", 55, 11, Kind.GOSSIP, 0, updates=(Update("a", MemberState.DEAD, 0, "b"),))
    assert node.receive(node.wake_at, later).changes


def test_replayed_messages_do_not_amplify_pings() -> None:
    node = a_node("a")
    now = node.wake_at
    sent = [node.receive(now, Message("a", 55, number, Kind.GOSSIP, 0)).outgoing for number in range(100)]
    assert sum(map(len, sent)) == 1


def test_non_members_are_dropped() -> None:
    assert a_node("a").receive(0.0, Message("x", 1, 1, Kind.PING, 0, 5)) == Outcome(dropped="not a member")


def test_removed_member_is_not_reported_as_dead() -> None:
    node = a_node("a", "b")
    handshake(node, "a", "b")
    node.receive(node.wake_at, Message("b", 99, 2000, Kind.GOSSIP, 0, updates=(Update("a", MemberState.DEAD, 0, "b"),)))
    node.set_members(node.wake_at, ["b"])
    assert node.dead == frozenset()


def test_stalled_node_lowers_its_health_and_extends_its_deadlines() -> None:
    node = a_node("a")
    handshake(node, "a")
    while node.health_score:
        handshake(node, "a")
    _, ping = next_ping(node)
    woken = node.wake_at + 30.0
    outcome = node.tick(woken)
    assert (node.health_score, outcome.changes) == (1, ())
    assert node.receive(woken, ack_for(ping, "a", 4000)).changes == ()
    assert node.dead == frozenset()


def test_health_is_bounded() -> None:
    node = a_node("a")
    for _ in range(50):
        node.tick(node.wake_at + 10.0)
    assert node.health_score == MAX_HEALTH_SCORE


def test_failure_is_detected_everywhere_in_about_a_second() -> None:
    for size in (2, 3, 4):
        seconds = []
        for seed in range(15):
            world = SimulatedGossip(size, seed)
            world.run(3.0)
            world.kill("n0")
            seconds.append(
                world.run_until(lambda w=world: len(w.members_declaring_dead("n0")) == len(w.nodes), DEADLINE_S)
            )  # type: ignore[misc]
        assert statistics.median(seconds) < 1.1, (size, seconds)
        assert max(seconds) < 2.0, (size, seconds)


def test_restarted_node_rejoins_without_any_state() -> None:
    world = SimulatedGossip(4, seed=2)
    world.run(3.0)
    world.kill("n0")
    world.run_until(lambda: len(world.members_declaring_dead("n0")) == 3, DEADLINE_S)
    world.start("n0")
    assert world.run_until(lambda: not world.members_declaring_dead("n0"), DEADLINE_S) < 1.5
    assert world.nodes["n0"].dead == frozenset()


def test_steady_state_message_rate_is_low() -> None:
    world = SimulatedGossip(8, seed=3)
    world.run(3.0)
    before = world.sent
    world.run(10.0)
    assert (world.sent - before) / 10.0 / 8 < 11


def sent_by_each(world: SimulatedGossip) -> float:
    """Messages per node and second."""
    before = world.sent
    world.run(10.0)
    return (world.sent - before) / 10.0 / len(world.nodes)


def test_cluster_without_tasks_probes_slowly() -> None:
    world = SimulatedGossip(4, seed=3)
    world.run(3.0)
    world.use()
    world.run(3.0)
    assert sent_by_each(world) < 2.5


def test_one_task_makes_all_nodes_probe_quickly() -> None:
    seconds = []
    for seed in range(15):
        world = SimulatedGossip(4, seed)
        world.use()
        world.run(10.0)
        world.use("n1")
        world.run(1.0)
        world.kill("n0")
        seconds.append(world.run_until(lambda w=world: len(w.members_declaring_dead("n0")) == len(w.nodes), DEADLINE_S))  # type: ignore[misc]
    assert statistics.median(seconds) < 1.1, seconds
    assert max(seconds) < 2.0, seconds


def test_detection_takes_a_second_longer_without_tasks() -> None:
    seconds = []
    for seed in range(15):
        world = SimulatedGossip(4, seed)
        world.use()
        world.run(10.0)
        world.kill("n0")
        seconds.append(world.run_until(lambda w=world: len(w.members_declaring_dead("n0")) == len(w.nodes), DEADLINE_S))  # type: ignore[misc]
        world.run(5.0)
        assert sent_by_each(world) < 4.0
    assert statistics.median(seconds) < 2.0, seconds
    assert max(seconds) < 4.0, seconds


def test_member_without_the_in_use_field_is_assumed_to_have_tasks() -> None:
    node = a_node("a")
    handshake(node, "a")
    node.set_members(node.wake_at, ["me", "a"], has_workload=False)
    number = 100
    for has_workload in (True, False):
        pings: list[float] = []
        for _ in range(10):
            _, ping = next_ping(node)
            pings.append(now := node.wake_at)
            number += 1
            node.receive(now, Message("a", 99, number, Kind.ACK, 0, ping.sequence, has_workload=has_workload))
        assert (pings[-1] - pings[1] < 4.0) == has_workload


def test_last_remaining_member_has_no_timers() -> None:
    node = a_node("a")
    handshake(node, "a")
    node.receive(
        node.wake_at, Message("a", 99, 2000, Kind.GOSSIP, 0, updates=(Update("me", MemberState.SUSPECT, 0, "a"),))
    )
    node.set_members(node.wake_at, ["me"])
    assert node.wake_at == float("inf")
