"""Bridge netfilter is the host's setting: other bridges keep it, and the swarm's work with or without it."""

import contextlib
import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from orchestrator.network import sysctls
from tests.cluster.orchestrator.network.clients import Clients, query_task_here
from tests.cluster.orchestrator.network.namespaces import in_namespace, ip, run
from tests.cluster.orchestrator.network.rig import Node, Rig, eventually, missing_for_rig, query_task
from tests.cluster.orchestrator.network.task_server import TARGET_PORT
from tests.cluster.orchestrator.network.test_virtual_addresses import query_tcp

NAME = "bridge/bridge-nf-call-iptables"
SETTING = Path("/proc/sys/net") / NAME
MISSING = missing_for_rig() or ("" if SETTING.exists() else "needs the module br_netfilter")
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)


@pytest.fixture(autouse=True)
def saved_settings(built_rig: Rig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file that records the host's original settings. Every test starts with filtering enabled."""
    monkeypatch.setattr(sysctls, "_ORIGINALS_FILE", tmp_path / "found.json")
    for node in built_rig.nodes:
        set_filtering(node, "1")
    return tmp_path / "found.json"


def set_filtering(node: Node, value: str) -> None:
    in_namespace(node.name, lambda: SETTING.write_text(value))


def filtering(node: Node) -> str:
    return in_namespace(node.name, SETTING.read_text).strip()


@contextlib.contextmanager
def other_bridge(rig: Rig, node: Node, name: str, prefix: str) -> Iterator[tuple[str, str]]:
    """Yield a client's namespace and a server's address, both on a bridge that does not belong to the swarm."""
    ip("-n", node.name, "link", "add", name, "up", "type", "bridge")
    try:
        client, server = (rig.add_server(f"{name}{number}", node, f"{prefix}.{number}", name) for number in (201, 202))
        yield client.namespace, server.endpoint.address
    finally:
        ip("-n", node.name, "link", "delete", name)


@pytest.mark.parametrize(("name", "prefix"), [("own", "172.30.0"), ("same", "10.0.1")], ids=["own", "overlay's subnet"])
def test_the_firewall_still_filters_other_bridges(cluster: Rig, name: str, prefix: str) -> None:
    """The FORWARD policy drops bridged packets, as Docker does for `icc=false`; a stateful rule accepts them."""
    node = cluster.nodes[0]
    with other_bridge(cluster, node, name, prefix) as (client, server):
        with pytest.raises(TimeoutError):
            in_namespace(client, lambda: query_tcp(server, timeout=0.5))
        rule = f"iptables -A FORWARD -i {name} -m conntrack --ctstate NEW,ESTABLISHED -j ACCEPT"
        in_namespace(node.name, lambda: run(*rule.split()))
        assert in_namespace(client, lambda: query_tcp(server)) == f"{name}202"


@pytest.mark.parametrize("value", ["0", "1"])
def test_tasks_reach_all_tasks_directly_and_through_the_mesh(cluster: Rig, value: str) -> None:
    for node in cluster.nodes:
        set_filtering(node, value)
    cluster.serve_all()
    node, client = cluster.nodes[1], cluster.tasks[1]
    all_task_ids = {task.endpoint.task_id for task in cluster.tasks}

    direct = [partial(query_task_here, task.endpoint.address, TARGET_PORT) for task in cluster.tasks]
    assert {in_namespace(client.namespace, request) for request in direct} == all_task_ids
    for address in (node.address, node.gateway):
        assert {query_task(client.namespace, address) for _ in cluster.tasks} == all_task_ids
    assert filtering(node) == value


def test_switched_connections_are_not_tracked(cluster: Rig) -> None:
    client, server = cluster.tasks[1], cluster.tasks[3]
    count = Path("/proc/sys/net/netfilter/nf_conntrack_count")
    before = int(in_namespace(cluster.nodes[1].name, count.read_text))
    for _ in range(50):
        in_namespace(client.namespace, lambda: query_task_here(server.endpoint.address, TARGET_PORT))
    assert int(in_namespace(cluster.nodes[1].name, count.read_text)) < before + 25


def test_an_upgrade_restores_filtering_and_loses_no_connection(cluster: Rig, saved_settings: Path) -> None:
    node, client = cluster.nodes[0], cluster.tasks[0]
    set_filtering(node, "0")
    saved_settings.write_text(json.dumps({NAME: "1"}))
    in_namespace(node.name, lambda: run("nft", "flush", "chain", "ip", "swarm", "switched"))
    ip("-n", node.name, "link", "set", "p100111", "type", "bridge_slave", "hairpin", "off")
    node.restart()

    with Clients(client.namespace, node.address) as clients:
        assert eventually(lambda: clients.outcomes.total() > 20)
        cluster.serve_all()
        before = clients.outcomes.total()
        assert eventually(lambda: clients.outcomes.total() > before + 40)

    assert filtering(node) == "1"
    assert set(clients.outcomes) == {task.endpoint.task_id for task in cluster.tasks}
