"""Load balancing of new connections on a real kernel, with three nodes as network namespaces and no Docker."""

import collections
import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyroute2.netns import setns

from orchestrator.model.network import Endpoint, NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.network.balancing.conntrack import Conntrack
from orchestrator.network.balancing.flow_rules import Flow
from orchestrator.network.balancing.ingress_rules import MARK, MARK_MASK, endpoint_mark
from tests.cluster.orchestrator.network.clients import Clients, query_task_here
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip
from tests.cluster.orchestrator.network.rig import (
    CONNECT_DEADLINE_S,
    PUBLISHED_PORT,
    Rig,
    connect,
    eventually,
    missing_for_rig,
    query_task,
    read_all,
)

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)


def count_responses(namespace: str, address: str, times: int) -> collections.Counter[str]:
    with ThreadPoolExecutor(1, initializer=setns, initargs=(namespace,)) as executor:
        return executor.submit(lambda: collections.Counter(query_task_here(address) for _ in range(times))).result(30)


@pytest.mark.parametrize("node", [0, 1, 2])
def test_every_node_balances_evenly_over_all_tasks(cluster: Rig, node: int) -> None:
    responses = count_responses(cluster.client, cluster.nodes[node].address, 40)
    assert responses == {"t0": 10, "t1": 10, "t2": 10, "t3": 10}


@pytest.mark.parametrize("address", ["127.0.0.1", "10.99.0.1", "10.0.1.2"])
def test_local_clients_of_a_node_reach_all_tasks(cluster: Rig, address: str) -> None:
    responses = count_responses(cluster.nodes[0].name, address, 20)
    assert responses == {"t0": 5, "t1": 5, "t2": 5, "t3": 5}


def test_a_task_reaches_all_tasks_itself_included(cluster: Rig) -> None:
    responses = count_responses(cluster.tasks[0].namespace, cluster.nodes[0].address, 20)
    assert responses == {"t0": 5, "t1": 5, "t2": 5, "t3": 5}


def test_connection_without_endpoints_is_refused_and_leaves_no_conntrack_entry(cluster: Rig) -> None:
    cluster.apply(())
    for namespace, address in ((cluster.client, "10.99.0.1"), (cluster.nodes[0].name, "127.0.0.1")):
        with pytest.raises(ConnectionRefusedError):
            query_task(namespace, address, 20000)
    cluster.apply(cluster.tasks)
    assert query_task(cluster.client, "10.99.0.1", 20000)
    assert query_task(cluster.nodes[0].name, "127.0.0.1", 20000)


def test_swapping_endpoints_under_load_loses_no_connection(cluster: Rig) -> None:
    node, (first, second, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [first], [second]))
    with Clients(cluster.client, node.address) as clients:
        for swap in range(30):
            serving, idle = ([first], [second]) if swap % 2 else ([second], [first])
            node.apply(cluster.configuration(node, serving, idle))
    assert clients.outcomes.total() >= 200, "too few connections for a meaningful test"
    assert set(clients.outcomes) == {"t0", "t1"}


@pytest.mark.parametrize("request_", [b"who", b"reset"])
def test_reused_source_port_is_rebalanced(cluster: Rig, request_: bytes) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    port = 21000 + len(request_)
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address, port) as client:
        client.sendall(request_)
        with contextlib.suppress(ConnectionResetError):
            assert read_all(client) == "t0"
    withdrawn = cluster.configuration(node, [new], [old])
    node.apply(withdrawn)
    assert node.flows(withdrawn) == {}
    assert query_task(cluster.client, node.address, port) == "t1"


def test_source_port_is_rebalanced_after_the_client_closed_first(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address, 22000) as client:
        client.shutdown(socket.SHUT_WR)
        read_all(client)
    withdrawn = cluster.configuration(node, [new], [old])
    node.apply(withdrawn)
    assert node.flows(withdrawn) == {}
    # The client's TIME_WAIT socket would block the port for a minute, so destroy it.
    ip("netns", "exec", cluster.client, "ss", "--kill", "state", "time-wait", "sport", "=", "22000")
    assert query_task(cluster.client, node.address, 22000) == "t1"


def test_source_port_is_rebalanced_after_its_task_has_exited(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with connect(cluster.client, node.address, 23000):
        node.apply(cluster.configuration(node, [new], terminating=[old]))
        # The client's host also dies and returns with the same address, so no FIN or RST ends the connection.
        with cluster.unplugged(cluster.client):
            ip("netns", "exec", cluster.client, "ss", "--kill", "state", "established", "sport", "=", "23000")
    with cluster.unplugged(old.namespace):
        node.apply(cluster.configuration(node, [new]))
        assert query_task(cluster.client, node.address, 23000) == "t1"


def test_deleting_a_conntrack_entry_spares_the_next_one_from_the_same_port(cluster: Rig) -> None:
    """In 6 of 300 such pairs both entries had the same ID, because the second reused the first one's memory."""
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    assert query_task(cluster.client, node.address, 25000) == "t0"
    (before,) = flows_to(node.name, old.endpoint.address, 25000)
    node.apply(cluster.configuration(node, [new], terminating=[old]))
    with connect(cluster.client, node.address, 25000) as client:
        (after,) = flows_to(node.name, new.endpoint.address, 25000)
        in_namespace(node.name, lambda: Conntrack().delete([replace(before, conntrack_id=after.conntrack_id)]))
        client.sendall(b"who")
        assert read_all(client) == "t1"


def flows_to(namespace: str, address: str, source_port: int) -> list[Flow]:
    found = in_namespace(namespace, lambda: Conntrack().flows(endpoint_mark(address), 0xFFFFFFFF))
    return [flow for flow in found if source_port.to_bytes(2, "big") in flow.reply_tuple]


def test_udp_flow_moves_to_a_live_endpoint(cluster: Rig) -> None:
    node, (old, new, *_) = cluster.nodes[0], cluster.tasks
    node.apply(cluster.configuration(node, [old]))
    with in_namespace(cluster.client, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as client:
        client.settimeout(CONNECT_DEADLINE_S)
        client.sendto(b"who", (node.address, PUBLISHED_PORT))
        assert client.recv(16) == b"t0"
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert node.flows(withdrawn) == {}
        client.sendto(b"who", (node.address, PUBLISHED_PORT))
        assert client.recv(16) == b"t1"


def test_syn_retransmission_to_a_lost_task_reaches_a_live_one(cluster: Rig) -> None:
    node, live = cluster.nodes[0], cluster.tasks[1]
    unreachable = replace(live.endpoint, task_id="lost", address="10.0.1.99")
    node.apply(with_endpoints(cluster.configuration(node, []), (unreachable,)))
    with ThreadPoolExecutor(1, initializer=setns, initargs=(cluster.client,)) as client:
        response = client.submit(query_task_here, node.address)
        assert eventually(lambda: bool(in_namespace(node.name, lambda: Conntrack().flows(MARK, MARK_MASK))))
        node.apply(cluster.configuration(node, [live]))
        assert response.result(CONNECT_DEADLINE_S) == "t1"


def test_syn_retransmission_to_a_dead_node_reaches_a_live_one(cluster: Rig) -> None:
    node, live, held = cluster.nodes[0], cluster.tasks[1], cluster.tasks[0]
    unreachable = replace(live.endpoint, task_id="lost", node_id="dead", address="10.0.1.99")
    rest = [task for task in cluster.tasks if task is not live]
    both = with_endpoints(cluster.configuration(node, [], terminating=rest), (unreachable, live.endpoint))
    with (
        connect(cluster.client, node.address) as before,
        ThreadPoolExecutor(2, initializer=setns, initargs=(cluster.client,)) as client,
    ):
        before.sendall(b"hold")
        node.apply(both)
        # Round-robin sends one connection to each endpoint.
        responses = [client.submit(query_task_here, node.address) for _ in range(2)]
        assert eventually(lambda: has_unreplied_flow(node.name, unreachable.address))
        node.exclude_nodes("dead")
        assert [response.result(CONNECT_DEADLINE_S) for response in responses] == ["t1", "t1"]
        assert count_responses(cluster.client, node.address, 6) == {"t1": 6}
        again = cluster.configuration(node, [], terminating=rest)
        node.apply(with_endpoints(again, (unreachable, live.endpoint)))
        assert count_responses(cluster.client, node.address, 6) == {"t1": 6}
        for task in cluster.tasks:
            task.release.set()
        assert read_all(before) in {task.endpoint.task_id for task in cluster.tasks}
    node.exclude_nodes()
    cluster.apply([live, held])
    assert count_responses(cluster.client, node.address, 6) == {"t0": 3, "t1": 3}


def test_avoiding_all_nodes_changes_nothing_and_draining_flows_are_still_counted(cluster: Rig) -> None:
    node, old, new = cluster.nodes[0], cluster.tasks[0], cluster.tasks[1]
    node.apply(cluster.configuration(node, [old]))
    node.exclude_nodes(old.endpoint.node_id, new.endpoint.node_id)
    with connect(cluster.client, node.address) as client:
        client.sendall(b"hold")
        withdrawn = cluster.configuration(node, [new], [old])
        node.apply(withdrawn)
        assert node.flows(withdrawn) == {"t0": 1}
        assert count_responses(cluster.client, node.address, 3) == {"t1": 3}
        old.release.set()
        assert read_all(client) == "t0"
    node.exclude_nodes()


def with_endpoints(configuration: NetworkConfiguration, endpoints: tuple[Endpoint, ...]) -> NetworkConfiguration:
    (service,) = configuration.services
    return replace(configuration, services=(replace(service, endpoints=endpoints),))


def has_unreplied_flow(namespace: str, address: str) -> bool:
    """Whether a connection to the address is still unreplied in conntrack."""
    found = in_namespace(namespace, lambda: Conntrack().flows(MARK, MARK_MASK))
    return any(flow.endpoint == address and not flow.seen_reply for flow in found)
