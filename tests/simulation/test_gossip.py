"""SWIM clusters under packet loss, partitions and pauses, each with many seeds."""

import statistics

import pytest

from orchestrator.network.gossip.message_rules import MemberState
from tests.fakes.simulated_gossip import SimulatedGossip
from tests.simulation.seeds import seeds

DEADLINE_S = 30.0
SETTLED_S = 3.0


def settled(size: int, seed: int, *, loss: float = 0.0) -> SimulatedGossip:
    """A cluster in which all members know each other."""
    cluster = SimulatedGossip(size, seed)
    cluster.run(SETTLED_S if size <= 8 else 2 * SETTLED_S)
    assert cluster.state_changes == []
    cluster.loss = loss
    return cluster


def deaths(cluster: SimulatedGossip) -> list[tuple[float, str, str]]:
    return [(when, by, of) for when, by, of, state in cluster.state_changes if state is MemberState.DEAD]


@pytest.mark.parametrize(
    ("size", "median", "worst"), [(4, 1.0, 1.8), pytest.param(16, 1.1, 2.0, marks=pytest.mark.soak)]
)
def test_failure_detection_time(size: int, median: float, worst: float) -> None:
    seconds = []
    for seed in seeds(10):
        cluster = settled(size, seed)
        cluster.run(cluster.random.random())
        cluster.kill("n1")
        seconds.append(
            cluster.run_until(lambda w=cluster: len(w.members_declaring_dead("n1")) == len(w.nodes), DEADLINE_S)
        )  # type: ignore[misc]
    print(f"{size} nodes: median {statistics.median(seconds):.2f} s, worst {max(seconds):.2f} s")  # noqa: T201
    assert statistics.median(seconds) < median
    assert max(seconds) < worst


@pytest.mark.integration
@pytest.mark.parametrize(
    ("size", "loss", "tolerated"),
    [
        (4, 0.05, 0),
        (4, 0.1, 0),
        pytest.param(16, 0.05, 0, marks=pytest.mark.soak),
        pytest.param(16, 0.1, 1, marks=pytest.mark.soak),
    ],
)
def test_packet_loss_rarely_causes_false_positives(size: int, loss: float, tolerated: int) -> None:
    found = 0
    for seed in seeds(2):
        cluster = settled(size, seed, loss=loss)
        cluster.run(60.0)
        found += len(deaths(cluster))
        cluster.loss = 0.0
        cluster.run(5.0)
        assert all(not node.dead for node in cluster.nodes.values())
    assert found <= tolerated


def test_frequently_stalled_members_are_not_declared_dead() -> None:
    for seed in seeds(2):
        cluster = settled(4, seed)

        def stall(name: str, cluster: SimulatedGossip) -> None:
            cluster.pause(name, min(0.4, cluster.random.expovariate(1 / 0.08)))
            cluster.at(cluster.now + cluster.random.expovariate(1 / 0.15), lambda: stall(name, cluster))

        for name in cluster.names:
            stall(name, cluster)
        cluster.run(60.0)
        assert deaths(cluster) == [], seed


@pytest.mark.integration
def test_starved_member_gets_no_other_member_declared_dead() -> None:
    for seed in seeds(2):
        cluster = settled(4, seed)

        def stall(cluster: SimulatedGossip) -> None:
            cluster.pause("n0", 2.0)
            cluster.at(cluster.now + 2.3, lambda: stall(cluster))

        stall(cluster)
        cluster.run(60.0)
        assert [death for death in deaths(cluster) if death[2] != "n0"] == [], seed


def test_paused_member_is_declared_dead_and_rejoins_without_false_positives() -> None:
    for seed in seeds(2):
        cluster = settled(4, seed)
        cluster.pause("n0", 10.0)
        assert cluster.run_until(lambda w=cluster: len(w.members_declaring_dead("n0")) == 3, DEADLINE_S) < 2.0  # type: ignore[misc]
        cluster.run(cluster.paused_until["n0"] - cluster.now)
        assert cluster.run_until(lambda w=cluster: not w.members_declaring_dead("n0"), DEADLINE_S) < 1.5  # type: ignore[misc]
        cluster.run(5.0)
        assert {of for _, _, of in deaths(cluster)} == {"n0"}


def test_indirect_probes_keep_two_partitioned_members_alive() -> None:
    for seed in seeds(2):
        cluster = settled(4, seed)
        cluster.isolate("n0", ["n1"])
        cluster.run(30.0)
        # The members are not even suspected, because indirect probes reach them.
        assert cluster.state_changes == [], seed


def test_one_way_loss_between_two_members_changes_nothing() -> None:
    for seed in seeds(2):
        cluster = settled(4, seed)
        cluster.cut = {("n0", "n1")}
        cluster.run(30.0)
        assert cluster.state_changes == [], seed


@pytest.mark.parametrize("can_receive", [True, False])
def test_member_that_can_only_receive_or_only_send_is_declared_dead(can_receive: bool) -> None:
    for seed in seeds(2):
        cluster = settled(4, seed)
        cluster.cut = {("n0", other) if can_receive else (other, "n0") for other in cluster.names}
        cluster.run_until(lambda w=cluster: len(w.members_declaring_dead("n0")) == 3, DEADLINE_S)  # type: ignore[misc]
        cluster.run(10.0)
        # A member that can only send suspects all others, which refute it.
        assert len(cluster.members_declaring_dead("n0")) == 3
        assert all(node.dead <= {"n0"} for name, node in cluster.nodes.items() if name != "n0")
        cluster.cut.clear()
        healed = cluster.run_until(lambda w=cluster: not any(n.dead for n in w.nodes.values()), DEADLINE_S)  # type: ignore[misc]
        assert healed < 6.0


def test_both_sides_of_a_healed_partition_rejoin() -> None:
    for seed in seeds(2):
        cluster = settled(6, seed)
        for name in ("n0", "n1"):
            cluster.isolate(name, ["n2", "n3", "n4", "n5"])
        cluster.run(10.0)
        assert cluster.nodes["n0"].dead == {"n2", "n3", "n4", "n5"}
        assert cluster.nodes["n5"].dead == {"n0", "n1"}
        cluster.cut.clear()
        healed = cluster.run_until(lambda w=cluster: not any(n.dead for n in w.nodes.values()), DEADLINE_S)  # type: ignore[misc]
        assert healed < 4.0


def test_replayed_messages_change_nothing() -> None:
    cluster = settled(4, 1)
    cluster.records_deliveries = True
    cluster.pause("n0", 5.0)
    cluster.run(12.0)
    cluster.records_deliveries = False
    recorded = list(cluster.delivered)
    assert any(update.state is MemberState.DEAD for _, message in recorded for update in message.updates)
    cluster.start("n2")
    cluster.run(SETTLED_S)
    cluster.state_changes.clear()
    dropped = {cluster.inject(to, message).dropped for to, message in recorded}
    cluster.run(5.0)
    assert dropped <= {"replayed", "unproven", ""}
    assert "replayed" in dropped
    assert deaths(cluster) == []


@pytest.mark.soak
def test_hundred_members_detect_ten_failures() -> None:
    cluster = settled(100, 1)
    cluster.run(20.0)
    victims = cluster.names[:10]
    for name in victims:
        cluster.kill(name)
    took = cluster.run_until(lambda: all(node.dead == set(victims) for node in cluster.nodes.values()), DEADLINE_S)
    assert took < 10.0
    assert {of for _, _, of in deaths(cluster)} == set(victims)
