"""Addresses of tasks that have ended, on a real kernel: an answer at once, whatever neighbours remember."""

import socket
import time
from collections.abc import Iterator, Sequence

import pytest

from orchestrator.model.names import NamedTask, NetworkNames
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.network.overlay import released_addresses_rules
from tests.cluster.network.namespaces import in_namespace, ip
from tests.cluster.network.rig import Node, missing_for_rig, rig
from tests.cluster.network.task_server import TARGET_PORT, TaskServer
from tests.cluster.network.test_virtual_addresses import FRONT, Networks
from tests.until import wait_until

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)
AT_ONCE_S = 0.5


@pytest.fixture(scope="module")
def networks() -> Iterator[Networks]:
    with rig() as built:
        yield Networks(built)


def ask(address: str, timeout: float = 10.0) -> str:
    with socket.create_connection((address, TARGET_PORT), timeout) as client:
        client.sendall(b"who")
        return client.recv(64).decode()


def test_an_ended_task_is_succeeded_or_refused_at_once(networks: Networks, monkeypatch: pytest.MonkeyPatch) -> None:
    gone, client, stranger = networks.members[FRONT]
    address = gone.endpoint.address

    def configure(serving: Sequence[TaskServer], draining: Sequence[TaskServer], named: Sequence[str] = ()) -> None:
        names = NetworkNames(FRONT, "front", tasks=tuple(NamedTask("other", each) for each in named))
        for node in networks.rig.nodes:
            node.apply(with_names(networks.configuration(node, {FRONT: serving}, {FRONT: draining}), names))

    def answers_soon() -> bool:
        try:
            return bool(ask(address, timeout=1.0))
        except TimeoutError:
            return False

    def with_names(configuration: NetworkConfiguration, names: NetworkNames) -> NetworkConfiguration:
        return replace(configuration, names=(names,))

    def keep_in_mind(node: Node) -> None:
        node.data_plane.note_idle_clients({address: frozenset({client.endpoint.address})})

    configure([client, stranger], [gone])
    for task in (client, stranger):
        # So both know the hardware address of a container that will not be there any more.
        assert in_namespace(task.namespace, lambda: ask(address)) == gone.endpoint.task_id
    keep_in_mind(networks.rig.nodes[1])
    ip("-n", gone.namespace, "link", "set", "eth0", "down")
    configure([client, stranger], [])

    began = time.monotonic()
    answers = {in_namespace(client.namespace, lambda: ask(address)) for _ in range(4)}
    assert answers == {client.endpoint.task_id, stranger.endpoint.task_id}
    with pytest.raises(ConnectionRefusedError):
        in_namespace(stranger.namespace, lambda: ask(address))
    assert time.monotonic() - began < AT_ONCE_S

    ip("-n", gone.namespace, "link", "set", "eth0", "up")
    configure([client, stranger], [], [address])
    configure([client, stranger, gone], [])
    for task in (client, stranger):
        assert in_namespace(task.namespace, lambda: ask(address)) == gone.endpoint.task_id

    monkeypatch.setattr(released_addresses_rules, "ANSWERED_FOR_S", 1.0)
    configure([client, stranger], [gone])
    keep_in_mind(networks.rig.nodes[1])
    ip("-n", gone.namespace, "link", "set", "eth0", "down")
    configure([client, stranger], [])
    with in_namespace(client.namespace, lambda: socket.create_connection((address, TARGET_PORT), 5.0)) as lasting:
        # The client's neighbour entry outlives the address, and so does its connection.
        wait_until(lambda: not in_namespace(client.namespace, answers_soon))
        lasting.sendall(b"who")
        assert lasting.recv(64).decode() in answers
