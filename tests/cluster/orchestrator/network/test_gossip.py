"""A node fails under load: SWIM failure detection, load balancing and conntrack on a real kernel."""

import asyncio
import contextlib
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import CancelledError

import pytest

from orchestrator.agent.failure_watcher import FailureWatcher
from orchestrator.model.gossip import GossipConfiguration, Keyring
from orchestrator.model.network import Peer
from orchestrator.network.gossip.gossip import GossipNode
from tests.cluster.orchestrator.network.clients import CLIENTS, Clients
from tests.cluster.orchestrator.network.namespaces import ip
from tests.cluster.orchestrator.network.rig import CONNECT_DEADLINE_S, Node, Rig, eventually, missing_for_rig, rig

KEYRING = Keyring("cluster", ("of the test",))
MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)


@pytest.fixture
def cluster() -> Iterator[Rig]:
    with rig() as built:
        yield built


@contextlib.contextmanager
def gossiping(cluster: Rig) -> Iterator[dict[str, GossipNode]]:
    """Run the failure detector on every node, and apply its results to the data plane."""
    peers = tuple(Peer(node.name, node.address) for node in cluster.nodes)
    detectors = {node.name: GossipNode() for node in cluster.nodes}

    async def run_detector(node: Node) -> None:
        detector = detectors[node.name]
        others = tuple(peer for peer in peers if peer.node_id != node.name)
        detector.configure(GossipConfiguration(node.name, node.address, KEYRING, others))
        follower = FailureWatcher(detector, node.data_plane, on_dead_changed=lambda _: None)
        await asyncio.gather(detector.run(), follower.run())

    running = [node.submit(run_detector(node)) for node in cluster.nodes]
    try:
        assert eventually(lambda: all(len(detector.responded) == len(peers) - 1 for detector in detectors.values()))
        yield detectors
    finally:
        for future in running:
            future.cancel()
            with contextlib.suppress(CancelledError):
                future.result(CONNECT_DEADLINE_S)


def test_node_failure_loses_only_its_in_flight_connections(cluster: Rig) -> None:
    first, _, last = cluster.nodes
    tasks = cluster.tasks[:3]
    cluster.apply(tasks)
    with gossiping(cluster) as detectors, Clients(cluster.client, first.address) as clients:
        assert eventually(lambda: {"t0", "t1", "t2"} <= set(clients.outcomes))
        died = time.monotonic()
        ip("-n", last.name, "link", "set", "eth0", "down")
        assert eventually(lambda: detectors[first.name].dead == {last.name})
        noticed = time.monotonic() - died
        served = clients.outcomes.total()
        # Wait until every client has sent further requests.
        assert eventually(lambda: clients.outcomes.total() > served + 20 * CLIENTS)
        lost = clients.outcomes.total() - sum(clients.outcomes[task] for task in ("t0", "t1", "t2"))
        print(  # noqa: T201
            f"noticed after {noticed:.2f} s; {lost} of {clients.outcomes.total()} lost; slowest {clients.slowest:.2f} s"
        )
        assert noticed < 3.0
        assert lost <= CLIENTS / len(tasks) + 1, clients.outcomes
        ip("-n", last.name, "link", "set", "eth0", "up")
        assert eventually(lambda: not detectors[first.name].dead)
        recovered_at = time.monotonic()
        assert eventually(lambda: clients.last_from["t2"] > recovered_at)


def test_failure_detection_time(cluster: Rig) -> None:
    first, second, last = cluster.nodes
    seconds = []
    with gossiping(cluster) as detectors:
        for _ in range(5):
            died = time.monotonic()
            ip("-n", last.name, "link", "set", "eth0", "down")
            others = (detectors[first.name], detectors[second.name])
            assert eventually(lambda others=others: all(each.dead == {last.name} for each in others))  # type: ignore[misc]
            seconds.append(time.monotonic() - died)
            ip("-n", last.name, "link", "set", "eth0", "up")
            assert eventually(lambda: not any(detector.dead for detector in detectors.values()))
    print(f"detected by all nodes after {statistics.median(seconds):.2f} s, at most {max(seconds):.2f} s")  # noqa: T201
    assert statistics.median(seconds) < 2.0
