"""A silent node whose host is up still routes traffic; one whose host is down does not, and is not waited for."""

import asyncio
import errno
from collections.abc import Sequence

import pytest

from orchestrator.control.node_liveness import GRACE_PERIODS_HOST_DOWN
from orchestrator.control.plan import ReconcileContext
from orchestrator.manager.dispatch_rules import Observations
from orchestrator.manager.host_prober import (
    ATTEMPTS,
    PROBE_INTERVAL_S,
    PROBE_TIMEOUT_S,
    PROBE_WINDOW_S,
    HostProber,
    probe_host,
    should_probe,
)
from orchestrator.model.node import Node, NodeState
from orchestrator.model.replacing import replace
from orchestrator.model.session import Heartbeat, HostProbe, NodeObservation
from orchestrator.state.actions import AddNode, Batch
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState
from tests.support.builders import make_node

PERIOD = 5.0


def situation_at(
    now: float, observations: Observations, nodes: Sequence[Node], leader_since: float = 0.0
) -> ReconcileContext:
    state = ClusterState()
    apply(state, Batch(0.0, tuple(map(AddNode, nodes))))
    return ReconcileContext(state, now, lambda: "id", observations.by_node, leader_since)


@pytest.mark.parametrize(
    ("now", "probed"), [(107.0, False), (108.0, True), (107.0 + PROBE_WINDOW_S, True), (108.0 + PROBE_WINDOW_S, False)]
)
def test_a_node_is_probed_for_a_limited_time_after_a_missed_heartbeat(now: float, probed: bool) -> None:
    observations, node = Observations(), make_node("n1")
    observations.record_heartbeat("n1", Heartbeat(3), 100.0, PERIOD)

    assert should_probe(situation_at(now, observations, [node]), node) is probed


def test_a_new_leader_ends_its_first_probe_within_the_grace_of_a_dead_host() -> None:
    node = make_node("n1")
    latest_start = 100.0 + GRACE_PERIODS_HOST_DOWN * PERIOD - ATTEMPTS * PROBE_TIMEOUT_S - PROBE_INTERVAL_S

    assert should_probe(situation_at(latest_start, Observations(), [node], leader_since=100.0), node)
    assert not should_probe(situation_at(101.0, Observations(), [node], leader_since=100.0), node)


def test_a_new_leader_does_not_probe_a_node_that_has_long_been_down() -> None:
    down = [replace(make_node(f"n{at}", state=NodeState.DOWN), updated_at=at) for at in (10.0, 90.0)]
    now = situation_at(100.0, Observations(), down, leader_since=99.0)

    assert [should_probe(now, node) for node in down] == [False, True]


def test_a_changed_probe_result_wakes_the_controllers() -> None:
    async def run() -> None:
        observations, wakes = Observations(), []
        nodes = [make_node("n1", address="10.9.0.1"), make_node("n2", address="10.9.0.2")]
        running, now = {"10.9.0.1"}, 100.0
        for node in nodes:
            observations.record_heartbeat(node.id, Heartbeat(3), 90.0, PERIOD)

        async def probe(address: str) -> HostProbe:
            return HostProbe.CONNECTED if address in running else HostProbe.NO_RESPONSE

        watch = HostProber(lambda: situation_at(now, observations, nodes), observations, lambda: wakes.append(1), probe)
        await watch.probe_all()
        await watch.probe_all()
        assert {node_id for node_id, seen in observations.by_node.items() if seen.still_routes_traffic} == {"n1"}
        assert len(wakes) == 2
        now += PROBE_WINDOW_S
        await watch.probe_all()
        assert not observations.by_node["n1"].still_routes_traffic
        assert len(wakes) == 4

    asyncio.run(run())


def test_a_heartbeat_clears_the_probe_result() -> None:
    observations = Observations()
    assert observations.record_host_probe("n1", 99.0, HostProbe.REFUSED)
    assert observations.record_heartbeat("n1", Heartbeat(3), 100.0)
    assert observations.by_node["n1"] == NodeObservation(100.0, 3, resumed_at=100.0)
    # The result of a probe that started before the heartbeat is ignored.
    assert not observations.record_host_probe("n1", 99.5, HostProbe.REFUSED)


def test_only_the_first_heartbeat_after_a_probe_counts_as_a_return() -> None:
    observations = Observations()
    observations.record_heartbeat("n1", Heartbeat(3), 80.0)
    assert observations.by_node["n1"].resumed_at == 0.0
    observations.record_host_probe("n1", 99.0, HostProbe.REFUSED)
    observations.record_heartbeat("n1", Heartbeat(3), 100.0)
    observations.record_heartbeat("n1", Heartbeat(3), 105.0)
    assert observations.by_node["n1"].resumed_at == 100.0


def test_a_daemon_still_counts_as_restarting_when_the_port_accepts_connections() -> None:
    observations = Observations()
    lacking = []
    for result in (HostProbe.CONNECTED, HostProbe.REFUSED, HostProbe.CONNECTED, HostProbe.NO_RESPONSE):
        observations.record_host_probe("n1", 99.0, result)
        lacking.append(observations.by_node["n1"].daemon_exited)

    assert lacking == [False, True, True, False]


@pytest.mark.parametrize(("late", "machine"), [(2, HostProbe.REFUSED), (3, HostProbe.NO_RESPONSE)])
def test_a_single_probe_timeout_does_not_mark_the_host_unreachable(
    monkeypatch: pytest.MonkeyPatch, late: int, machine: HostProbe
) -> None:
    """The delay may be on the prober's side."""
    errors = iter([TimeoutError] * late + [ConnectionRefusedError])

    async def connect(*_: object) -> None:
        raise next(errors)

    monkeypatch.setattr(asyncio, "open_connection", connect)

    assert asyncio.run(probe_host("10.9.0.1")) is machine


@pytest.mark.parametrize(("reason", "machine"), [(errno.EHOSTUNREACH, HostProbe.NO_RESPONSE), (errno.EMFILE, None)])
def test_a_local_probe_error_gives_no_result(
    monkeypatch: pytest.MonkeyPatch, reason: int, machine: HostProbe | None
) -> None:
    async def connect(*_: object) -> None:
        raise OSError(reason, "no connection")

    monkeypatch.setattr(asyncio, "open_connection", connect)

    assert asyncio.run(probe_host("10.9.0.1")) is machine


@pytest.mark.integration
def test_a_refused_connection_shows_that_the_host_is_up() -> None:
    assert asyncio.run(probe_host("127.0.0.1")) is HostProbe.REFUSED
