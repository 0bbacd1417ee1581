"""Connections to draining tasks on a real kernel: which ones count as open, and how they end."""

import asyncio
import contextlib
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.network.balancing.connections import NamespaceConnections
from orchestrator.network.balancing.connections_rules import GONE_AFTER_S
from orchestrator.network.balancing.conntrack import Conntrack
from orchestrator.network.balancing.flow_rules import TcpState
from orchestrator.network.balancing.ingress_rules import endpoint_mark
from tests.cluster.orchestrator.network.namespaces import in_namespace, run
from tests.cluster.orchestrator.network.rig import (
    PUBLISHED_PORT,
    Rig,
    connect,
    eventually,
    missing_for_rig,
    query_task,
    read_all,
)
from tests.cluster.orchestrator.network.task_server import TARGET_PORT

KEEP_ALIVE_PORT, STALLED_PORT, DOWNLOAD_PORT = 81, 82, 83
HELD_S = 0.5
MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)


def test_in_flight_request_counts_until_its_response(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client:
        client.sendall(b"hold")
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert node.flows(withdrawn) == {"t0": 1}
        assert query_task(cluster.client, node.address) == "t1"
        old.release.set()
        assert read_all(client) == "t0"
    assert node.flows(withdrawn) == {}


def test_a_half_closed_connection_counts(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client:
        client.sendall(b"hold")
        client.shutdown(socket.SHUT_WR)
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert node.flows(withdrawn) == {"t0": 1}
        old.release.set()
        assert read_all(client) == "t0"
    assert node.flows(withdrawn) == {}


def test_connection_closed_by_the_server_does_not_count(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client:
        client.sendall(b"who")
        assert read_all(client) == "t0"
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert eventually(lambda: node.flows(withdrawn) == {})


def test_syns_to_a_full_backlog_do_not_count_and_move_to_another_task(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    stalled = cluster.configuration(node, [old])
    service = replace(stalled.services[0], ports=(PortConfig(STALLED_PORT, PUBLISHED_PORT),))
    node.apply(replace(stalled, services=(service,)))

    def attempts() -> int:
        flows = in_namespace(node.name, lambda: Conntrack().flows(endpoint_mark(old.endpoint.address), 0xFFFFFFFF))
        return sum(flow.state == TcpState.SYN_SENT for flow in flows)

    with (
        in_namespace(old.namespace, lambda: socket.create_server(("", STALLED_PORT), backlog=0)),
        in_namespace(node.name, lambda: socket.create_connection((old.endpoint.address, STALLED_PORT), 5)),
        ThreadPoolExecutor(1) as threads,
    ):
        with pytest.raises(TimeoutError):
            in_namespace(cluster.client, lambda: socket.create_connection((node.address, PUBLISHED_PORT), 0.1))
        waiting = threads.submit(query_task, cluster.client, node.address)
        assert eventually(lambda: attempts() == 2)
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert eventually(lambda: node.flows(withdrawn) == {})
        assert waiting.result() == "t1"


def test_lingering_task_completes_its_requests(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client:
        client.sendall(b"hold")
        node.apply(cluster.configuration(node, [new], terminating=[old]))
        old.release.set()
        assert read_all(client) == "t0"


def test_connection_to_an_exited_task_is_reset_on_use(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client, cluster.unplugged(old.namespace):
        node.apply(cluster.configuration(node, [new]))
        client.sendall(b"who")
        with pytest.raises(ConnectionResetError):
            client.recv(16)


@pytest.mark.parametrize("namespace", ["client", "node"])
def test_connection_is_reset_even_if_the_next_task_has_seen_the_same_ports(cluster: Rig, namespace: str) -> None:
    """The next task's kernel has the older connection in TIME_WAIT, and would acknowledge its segments."""
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    source = cluster.client if namespace == "client" else node.name
    node.apply(cluster.configuration(node, [new]))
    assert query_task(source, node.address, 24000) == "t1"
    assert ":24000" in run("ip", "netns", "exec", new.namespace, "ss", "-Htan", "state", "time-wait")
    node.apply(cluster.configuration(node, [old]))
    with connect(source, node.address, 24000) as client, cluster.unplugged(old.namespace):
        node.apply(cluster.configuration(node, [new]))
        client.sendall(b"who")
        with pytest.raises(ConnectionResetError):
            client.recv(16)


def test_sockets_of_a_task_are_visible_through_any_of_its_processes(cluster: Rig) -> None:
    # Other tests disconnect clients from the first two tasks, whose kernels keep those connections for a while.
    node, task = cluster.nodes[0], cluster.tasks[2]
    node.apply(cluster.configuration(node, [task]))
    connections = NamespaceConnections()
    with subprocess.Popen(("ip", "netns", "exec", task.namespace, "sleep", "60")) as process:
        try:
            assert eventually(lambda: asyncio.run(connections.is_listening(process.pid, TARGET_PORT)))
            assert not asyncio.run(connections.is_listening(process.pid, PUBLISHED_PORT))
            with connect(cluster.client, node.address) as client:
                client.sendall(b"hold")
                assert eventually(lambda: asyncio.run(connections.count_in_flight(process.pid)) == 1)
                task.release.set()
                assert read_all(client) == "t2"
            assert eventually(lambda: asyncio.run(connections.count_in_flight(process.pid)) == 0)
        finally:
            process.kill()


def test_next_request_on_a_keep_alive_connection_can_be_held_back(cluster: Rig) -> None:
    node, task = cluster.nodes[0], cluster.tasks[0]
    connections = NamespaceConnections()
    with (
        subprocess.Popen(("ip", "netns", "exec", task.namespace, "sleep", "60")) as process,
        in_namespace(task.namespace, lambda: socket.create_server(("", KEEP_ALIVE_PORT))) as listener,
        in_namespace(
            node.name, lambda: socket.create_connection((task.endpoint.address, KEEP_ALIVE_PORT), 5)
        ) as client,
    ):
        server, _ = listener.accept()
        try:
            client.sendall(b"one")
            assert eventually(lambda: asyncio.run(connections.count_in_flight(process.pid, 0.0)) == 1)
            asyncio.run(connections.block_new_requests(process.pid))
            client.sendall(b"two")
            time.sleep(HELD_S)
            assert server.recv(9) == b"onetwo"
            server.sendall(b"result")
            assert client.recv(9) == b"result"
            client.sendall(b"three")
            server.settimeout(HELD_S)
            with pytest.raises(TimeoutError):
                server.recv(9)
            server.close()
            assert client.recv(9) == b""
        finally:
            server.close()
            run("ip", "netns", "exec", task.namespace, "nft", "delete", "table", "ip", "swarmd_hold")
            process.kill()


@contextlib.contextmanager
def counting_in_flight(namespace: str) -> Iterator[Callable[[], int]]:
    """Yield a function that counts a task's in-flight requests as its node does before the stop."""
    connections = NamespaceConnections()
    with subprocess.Popen(("ip", "netns", "exec", namespace, "sleep", "60")) as process:
        try:
            assert eventually(lambda: asyncio.run(connections.is_listening(process.pid, TARGET_PORT)))
            yield lambda: asyncio.run(connections.count_in_flight(process.pid, 0.0))
        finally:
            process.kill()


def test_a_half_closed_client_that_pauses_its_download_counts(cluster: Rig) -> None:
    node, task = cluster.nodes[0], cluster.tasks[2]
    with (
        counting_in_flight(task.namespace) as in_flight,
        in_namespace(task.namespace, lambda: socket.create_server(("", DOWNLOAD_PORT))) as listener,
        in_namespace(node.name, lambda: socket.create_connection((task.endpoint.address, DOWNLOAD_PORT), 5)) as client,
    ):
        client.shutdown(socket.SHUT_WR)
        with listener.accept()[0] as server:
            # More than the client's kernel accepts by itself.
            server.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2**22)
            sent = server.send(bytes(2**22), socket.MSG_DONTWAIT)
        # By then, the kernel's probes of the full window are further apart than the silence of a client that is gone.
        deadline = time.monotonic() + 4 * GONE_AFTER_S
        while time.monotonic() < deadline:
            assert in_flight() == 1
            time.sleep(HELD_S)
        with client.makefile("rb") as response:
            assert len(response.read()) == sent
        assert eventually(lambda: in_flight() == 0)


def test_a_client_that_closed_and_left_the_network_stops_counting(cluster: Rig) -> None:
    node, (new, _, old, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    withdrawn = cluster.configuration(node, [new], [old])
    with counting_in_flight(old.namespace) as in_flight:
        with connect(cluster.client, node.address) as client:
            client.sendall(b"hold")
        node.apply(withdrawn)
        with cluster.unplugged(cluster.client):
            old.release.set()
            time.sleep(GONE_AFTER_S / 2)
            assert in_flight() == 1
            time.sleep(GONE_AFTER_S / 2)
            assert eventually(lambda: in_flight() == 0)
            assert node.flows(withdrawn) == {}
