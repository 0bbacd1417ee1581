"""The data plane's kernel state survives restarts, is repaired after outside changes, and can be removed."""

import pytest

from orchestrator.model.replacing import replace
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip, run
from tests.cluster.orchestrator.network.rig import (
    NETWORK_ID,
    Rig,
    connect,
    drop_forwarding,
    eventually,
    missing_for_rig,
    query_task,
    read_all,
)

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)


def test_a_restart_disturbs_no_connection_and_no_device(cluster: Rig) -> None:
    node, old = cluster.nodes[0], cluster.tasks[0]
    node.apply(cluster.configuration(node, [old]))
    devices = ip("-n", node.name, "-brief", "link")
    with connect(cluster.client, node.address) as client:
        node.restart()
        withdrawn = cluster.configuration(node, [cluster.tasks[1]], [old])
        node.apply(withdrawn)
        # Send only now: the steps above can take seconds, and a connection idle for that long is not counted.
        client.sendall(b"hold")
        assert node.flows(withdrawn) == {"t0": 1}
        old.release.set()
        assert read_all(client) == "t0"
    assert ip("-n", node.name, "-brief", "link") == devices
    assert run("ip", "netns", "exec", node.name, "iptables", "-S", "DOCKER-USER").count("connmark") == 1


FLUSHED = "nft flush ruleset"


@pytest.mark.parametrize(
    "change",
    [
        FLUSHED,
        "nft flush chain ip swarm services",
        "iptables -F DOCKER-USER",
        "sysctl -qw net.ipv4.ip_forward=0",
        f"ip link delete vx-{NETWORK_ID[:12]}",
    ],
)
def test_outside_changes_to_the_kernel_state_are_repaired(cluster: Rig, change: str) -> None:
    """Firewall restarts, and tools that manage sysctls or interfaces, make such changes."""
    node, elsewhere = cluster.nodes[0], cluster.tasks[2]
    cluster.apply([elsewhere])
    in_namespace(node.name, lambda: run(*change.split()))

    def is_served() -> bool:
        try:
            return query_task(cluster.client, node.address) == elsewhere.endpoint.task_id
        except OSError:
            return False

    assert eventually(is_served)
    if change == FLUSHED:
        in_namespace(node.name, drop_forwarding)


def test_network_removed_from_the_configuration_is_deleted(cluster: Rig) -> None:
    with cluster.standalone_node() as node:
        both = cluster.configuration(node, cluster.tasks)
        second = replace(both.networks[0], network_id="second", subnet="10.0.2.0/24", gateway="10.0.2.9", vni=4097)
        node.apply(replace(both, networks=(*both.networks, second)))
        assert our_devices(node.name) == [
            f"sw-{NETWORK_ID[:12]}",
            "sw-second",
            f"vx-{NETWORK_ID[:12]}",
            "vx-second",
        ]
        node.apply(replace(both, peers=both.peers[1:]))
        assert our_devices(node.name) == [f"sw-{NETWORK_ID[:12]}", f"vx-{NETWORK_ID[:12]}"]
        flooded = run("bridge", "-n", node.name, "fdb", "show", "dev", f"vx-{NETWORK_ID[:12]}")
        assert [peer.address for peer in both.peers if f"dst {peer.address} " in flooded] == ["10.99.0.2", "10.99.0.3"]


def test_removal_leaves_nothing(cluster: Rig) -> None:
    with cluster.standalone_node() as node:
        node.apply(cluster.configuration(node, cluster.tasks))
        node.remove()
        node.remove()
        assert our_devices(node.name) == []
        rules = run("ip", "netns", "exec", node.name, "nft", "list", "ruleset")
        assert "swarm" not in rules
        # The engine's chains remain, empty except for its jump from one to the other.
        assert "accept" not in rules.replace("policy accept;", "")


def our_devices(namespace: str) -> list[str]:
    names = [line.split()[0] for line in ip("-n", namespace, "-brief", "link").splitlines()]
    return sorted(name for name in names if name.startswith(("sw-", "vx-")))
