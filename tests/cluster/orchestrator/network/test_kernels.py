"""The data plane does without nftables' bridge family, numgen and fib."""

import collections
import os
import socket
from collections.abc import Iterator

import pytest

from orchestrator.model.replacing import replace
from orchestrator.model.service import PortConfig
from orchestrator.network.overlay.bridge_addresses import announce
from orchestrator.network.overlay.overlay_rules import bridge_name, tunnel_name
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip
from tests.cluster.orchestrator.network.rig import eventually, missing_for_rig, rig
from tests.cluster.orchestrator.network.task_server import TARGET_PORT
from tests.cluster.orchestrator.network.test_virtual_addresses import (
    FRONT,
    VIPS,
    Networks,
    endpoint,
    is_unreachable,
    query_tcp,
    within,
)
from tests.limited_kernel.plugin import NFT

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)


@pytest.fixture(scope="module")
def built() -> Iterator[Networks]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(NFT.parent), prepend=os.pathsep)
        with rig() as namespaces:
            yield Networks(namespaces)


@pytest.fixture
def networks(built: Networks) -> Networks:
    built.serve_all()
    return built


def test_random_shares_are_about_equal(networks: Networks) -> None:
    client = networks.members[FRONT][0].namespace
    shares = within(client, lambda: collections.Counter(query_tcp(VIPS[FRONT]) for _ in range(900)))

    assert all(220 < shares[f"fro{number}"] < 380 for number in range(3)), shares  # 5.6 standard deviations
    assert any("lacks numgen" in warning for warning in networks.rig.nodes[0].data_plane.warnings)


def test_a_port_is_published_on_a_new_address_but_not_on_a_foreign_one(networks: Networks) -> None:
    node, client = networks.rig.nodes[0], networks.rig.client
    configuration = networks.configuration(node, {})
    task = networks.members[FRONT][1]
    service = replace(configuration.services[0], ports=(PortConfig(TARGET_PORT, 81),), endpoints=(task.endpoint,))
    node.apply(replace(configuration, services=(service,)))
    ip("-n", client, "route", "add", "10.99.0.50", "via", node.address)

    assert in_namespace(client, lambda: query_tcp(node.address, 81)) == "fro1"
    assert in_namespace(client, lambda: is_unreachable("10.99.0.50", 81))
    ip("-n", node.name, "address", "add", "10.99.0.50/24", "dev", "eth0")
    assert eventually(lambda: not in_namespace(client, lambda: is_unreachable("10.99.0.50", 81)))


def test_a_stopping_task_keeps_its_connections_and_gets_no_new_one(networks: Networks) -> None:
    node, (stopping, remote, _) = networks.rig.nodes[0], networks.members[FRONT]
    local = networks.rig.add_member("local", node, "10.0.4.20", FRONT, "10.0.4.2")
    address = stopping.endpoint.address
    configuration = networks.configuration(node, {FRONT: [remote]})
    service = replace(configuration.services[0], terminating=(endpoint(stopping, FRONT),))

    with in_namespace(local.namespace, lambda: socket.create_connection((address, TARGET_PORT), 2)) as held:
        node.apply(replace(configuration, services=(service,)))
        held.sendall(b"who")
        assert held.recv(16) == b"fro0"
    for client in (local, remote):
        with pytest.raises(TimeoutError):
            in_namespace(client.namespace, lambda: query_tcp(address, timeout=0.3))
    networks.serve_all()
    assert in_namespace(local.namespace, lambda: query_tcp(address)) == "fro0"


def test_an_announcement_does_not_leave_the_node(networks: Networks) -> None:
    _, client, server = networks.members[FRONT]
    address = server.endpoint.address
    assert in_namespace(client.namespace, lambda: query_tcp(address)) == "fro2"

    in_namespace(networks.rig.nodes[0].name, lambda: announce(bridge_name(FRONT), address))

    mac = ip("-n", server.namespace, "-brief", "link", "show", "eth0").split()[2]
    assert mac in ip("-n", client.namespace, "neighbour", "show", address)


def test_no_other_node_responds_at_a_virtual_ip_even_with_a_recreated_tunnel(networks: Networks) -> None:
    node, other, _ = networks.rig.nodes
    client = networks.members[FRONT][0].namespace
    ip("-n", other.name, "link", "delete", tunnel_name(FRONT))
    networks.serve_all()
    node.apply(replace(networks.configuration(node, {}), services=()))
    ip("-n", client, "neighbour", "flush", "all")

    assert in_namespace(client, lambda: is_unreachable(VIPS[FRONT], TARGET_PORT))
    assert "lladdr" not in ip("-n", client, "neighbour", "show", VIPS[FRONT])
