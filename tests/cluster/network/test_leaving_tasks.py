"""Connections to tasks that leave, on a real kernel: which count as open, and what becomes of them."""

import asyncio
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.network.balancing.connections import NamespaceConnections
from orchestrator.network.balancing.conntrack import Conntrack
from orchestrator.network.balancing.flow_rules import TcpState
from orchestrator.network.balancing.ingress_rules import endpoint_mark
from tests.cluster.network.namespaces import in_namespace, run
from tests.cluster.network.rig import PUBLISHED_PORT, Rig, ask, connect, eventually, missing_for_rig, read_all
from tests.cluster.network.task_server import TARGET_PORT

KEPT_PORT, STALLED_PORT = 81, 82
HELD_S = 0.5
MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)


def test_a_held_connection_counts_until_it_is_answered(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client:
        client.sendall(b"hold")
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert node.flows(withdrawn) == {"t0": 1}
        assert ask(cluster.client, node.address) == "t1"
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


def test_an_answered_connection_that_the_client_keeps_does_not_count(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client:
        client.sendall(b"who")
        assert read_all(client) == "t0"
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert eventually(lambda: node.flows(withdrawn) == {})


def test_attempts_at_a_full_backlog_do_not_count_and_move_to_another_task(cluster: Rig) -> None:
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
        waiting = threads.submit(ask, cluster.client, node.address)
        assert eventually(lambda: attempts() == 2)
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert eventually(lambda: node.flows(withdrawn) == {})
        assert waiting.result() == "t1"


def test_what_lingers_answers_on(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client:
        client.sendall(b"hold")
        node.apply(cluster.configuration(node, [new], lingering=[old]))
        old.release.set()
        assert read_all(client) == "t0"


def test_a_connection_to_a_task_that_has_ended_is_reset_when_it_is_used(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address) as client, cluster.unplugged(old.namespace):
        node.apply(cluster.configuration(node, [new]))
        client.sendall(b"who")
        with pytest.raises(ConnectionResetError):
            client.recv(16)


@pytest.mark.parametrize("namespace", ["client", "node"])
def test_it_is_reset_though_the_same_ports_were_used_with_the_next_task_before(cluster: Rig, namespace: str) -> None:
    """That task's kernel keeps the older connection in TIME_WAIT, and would acknowledge whatever comes for it."""
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    source = cluster.client if namespace == "client" else node.name
    node.apply(cluster.configuration(node, [new]))
    assert ask(source, node.address, 24000) == "t1"
    assert ":24000" in run("ip", "netns", "exec", new.namespace, "ss", "-Htan", "state", "time-wait")
    node.apply(cluster.configuration(node, [old]))
    with connect(source, node.address, 24000) as client, cluster.unplugged(old.namespace):
        node.apply(cluster.configuration(node, [new]))
        client.sendall(b"who")
        with pytest.raises(ConnectionResetError):
            client.recv(16)


def test_the_sockets_of_a_task_are_seen_through_any_process_of_it(cluster: Rig) -> None:
    # Other tests cut clients off from the first two, whose kernels then keep such connections for some time.
    node, task = cluster.nodes[0], cluster.tasks[2]
    node.apply(cluster.configuration(node, [task]))
    connections = NamespaceConnections()
    with subprocess.Popen(("ip", "netns", "exec", task.namespace, "sleep", "60")) as process:
        try:
            assert eventually(lambda: asyncio.run(connections.accepts(process.pid, TARGET_PORT)))
            assert not asyncio.run(connections.accepts(process.pid, PUBLISHED_PORT))
            with connect(cluster.client, node.address) as client:
                client.sendall(b"hold")
                assert eventually(lambda: asyncio.run(connections.open_count(process.pid)) == 1)
                task.release.set()
                assert read_all(client) == "t2"
            assert eventually(lambda: asyncio.run(connections.open_count(process.pid)) == 0)
        finally:
            process.kill()


def test_what_a_client_asks_after_an_answer_can_be_held_back(cluster: Rig) -> None:
    node, task = cluster.nodes[0], cluster.tasks[0]
    connections = NamespaceConnections()
    with (
        subprocess.Popen(("ip", "netns", "exec", task.namespace, "sleep", "60")) as process,
        in_namespace(task.namespace, lambda: socket.create_server(("", KEPT_PORT))) as listener,
        in_namespace(node.name, lambda: socket.create_connection((task.endpoint.address, KEPT_PORT), 5)) as client,
    ):
        server, _ = listener.accept()
        try:
            client.sendall(b"one")
            assert eventually(lambda: asyncio.run(connections.open_count(process.pid, 0.0)) == 1)
            asyncio.run(connections.hold_back(process.pid))
            client.sendall(b"two")
            time.sleep(HELD_S)
            assert server.recv(9) == b"onetwo"
            server.sendall(b"answer")
            assert client.recv(9) == b"answer"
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
