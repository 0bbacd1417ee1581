"""Connections to the address of an exited task complete or fail immediately, despite stale ARP entries."""

import socket
import time
from collections.abc import Iterator, Sequence

import pytest

from orchestrator.model.dns_records import DnsZone, TaskRecords
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.network.overlay import released_addresses_rules
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip
from tests.cluster.orchestrator.network.rig import Node, missing_for_rig, rig
from tests.cluster.orchestrator.network.task_server import TARGET_PORT, TaskServer
from tests.cluster.orchestrator.network.test_virtual_addresses import FRONT, Networks
from tests.support.until import wait_until

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)
IMMEDIATE_S = 0.5


@pytest.fixture(scope="module")
def networks() -> Iterator[Networks]:
    with rig() as built:
        yield Networks(built)


def query_tcp(address: str, timeout: float = 10.0) -> str:
    with socket.create_connection((address, TARGET_PORT), timeout) as client:
        client.sendall(b"who")
        return client.recv(64).decode()


def test_address_of_an_exited_task_is_redirected_or_refused_immediately(
    networks: Networks, monkeypatch: pytest.MonkeyPatch
) -> None:
    gone, client, other_client = networks.members[FRONT]
    address = gone.endpoint.address

    def configure(serving: Sequence[TaskServer], draining: Sequence[TaskServer], named: Sequence[str] = ()) -> None:
        names = DnsZone(FRONT, "front", tasks=tuple(TaskRecords("other", each) for each in named))
        for node in networks.rig.nodes:
            node.apply(with_names(networks.configuration(node, {FRONT: serving}, {FRONT: draining}), names))

    def responds() -> bool:
        try:
            return bool(query_tcp(address, timeout=1.0))
        except TimeoutError:
            return False

    def with_names(configuration: NetworkConfiguration, names: DnsZone) -> NetworkConfiguration:
        return replace(configuration, dns_zones=(names,))

    def record_idle_client(node: Node) -> None:
        node.data_plane.record_idle_clients({address: frozenset({client.endpoint.address})})

    configure([client, other_client], [gone])
    for task in (client, other_client):
        # Both tasks now cache the MAC address of a container that is about to disappear.
        assert in_namespace(task.namespace, lambda: query_tcp(address)) == gone.endpoint.task_id
    record_idle_client(networks.rig.nodes[1])
    ip("-n", gone.namespace, "link", "set", "eth0", "down")
    configure([client, other_client], [])

    began = time.monotonic()
    responses = {in_namespace(client.namespace, lambda: query_tcp(address)) for _ in range(4)}
    assert responses == {client.endpoint.task_id, other_client.endpoint.task_id}
    with pytest.raises(ConnectionRefusedError):
        in_namespace(other_client.namespace, lambda: query_tcp(address))
    assert time.monotonic() - began < IMMEDIATE_S

    ip("-n", gone.namespace, "link", "set", "eth0", "up")
    configure([client, other_client], [], [address])
    configure([client, other_client, gone], [])
    for task in (client, other_client):
        assert in_namespace(task.namespace, lambda: query_tcp(address)) == gone.endpoint.task_id

    monkeypatch.setattr(released_addresses_rules, "TAKEOVER_S", 1.0)
    configure([client, other_client], [gone])
    record_idle_client(networks.rig.nodes[1])
    ip("-n", gone.namespace, "link", "set", "eth0", "down")
    configure([client, other_client], [])
    with in_namespace(client.namespace, lambda: socket.create_connection((address, TARGET_PORT), 5.0)) as connection:
        # The client's neighbour entry outlives the address, and so does its connection.
        wait_until(lambda: not in_namespace(client.namespace, responds))
        connection.sendall(b"who")
        assert connection.recv(64).decode() in responses
