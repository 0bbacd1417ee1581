"""Which clients may reconnect to a task after it has exited."""

import pytest

from orchestrator.agent.client_rules import (
    balancer_test,
    clients_of_draining,
    drain_settings,
    mounts_docker_socket,
    possible_clients,
)
from orchestrator.model.container import ContainerSpec, Mount
from orchestrator.model.dns_records import DnsClient, DnsZone, TaskRecords
from orchestrator.model.network import AttachedNetwork, Endpoint, LoadBalancedService, NetworkConfiguration, Peer
from orchestrator.model.service import TaskSpec
from orchestrator.model.task import Task

WEB = Endpoint("web", "web.1", "n1", "", (("front", "10.0.4.11"),))
CONFIGURATION = NetworkConfiguration(
    services=(LoadBalancedService("s1", "web", (), (), (WEB,)),),
    dns_zones=(
        DnsZone("back", "back", clients=(DnsClient("proxy", "10.0.5.20"), DnsClient("other", "10.0.5.21"))),
        DnsZone("front", "front", clients=(DnsClient("proxy", "10.0.4.20"), DnsClient("pool", "10.0.4.21"))),
    ),
)


def task(*mounts: Mount, labels: tuple[tuple[str, str], ...] = ()) -> Task:
    return Task("t", "s", "web", 1, TaskSpec(ContainerSpec("web:1", mounts=mounts)), 1, labels=labels)


def test_only_tasks_on_the_same_network_are_possible_clients() -> None:
    assert possible_clients(CONFIGURATION) == {"proxy", "pool"}


def test_keep_alive_clients_and_api_readers_may_reconnect() -> None:
    idle_connections = [("10.0.4.21", "10.0.4.11"), ("10.0.4.21", "10.0.4.12")]
    assert clients_of_draining(CONFIGURATION, idle_connections, frozenset()) == {"10.0.4.11": {"10.0.4.21"}}
    assert clients_of_draining(CONFIGURATION, idle_connections, {"proxy"}) == {"10.0.4.11": {"10.0.4.20", "10.0.4.21"}}


@pytest.mark.parametrize(
    ("mount", "reads"),
    [
        (Mount("bind", "/var/run/docker.sock", "/var/run/docker.sock"), True),
        (Mount("bind", "/host/run", "/run"), True),
        (Mount("bind", "/other.sock", "/var/run/other.sock"), False),
        (Mount("volume", "/run", "run"), False),
    ],
)
def test_proxies_read_the_api_through_the_engines_socket(mount: Mount, reads: bool) -> None:
    assert mounts_docker_socket(task(mount)) is reads


def test_drain_idle_label_sets_the_idle_timeout() -> None:
    assert drain_settings(task(labels=(("swarm.drain-idle", "1m"),))).drain_idle_timeout == 60.0
    assert drain_settings(None) == drain_settings(task())


@pytest.mark.parametrize(
    ("address", "is_balancer"),
    [("10.0.4.3", True), ("10.0.4.21", False), ("10.0.4.250", False), ("10.0.4.241", False), ("172.18.0.2", False)],
    ids=["gateway", "task", "standalone container", "one on another node", "client of a host-mode port"],
)
def test_only_a_nodes_address_on_a_cluster_network_is_a_load_balancers(address, is_balancer) -> None:
    configuration = NetworkConfiguration(
        networks=(AttachedNetwork("id", "front", "10.0.4.0/24", 1, "10.0.4.2", standalone_ip_range="10.0.4.248/29"),),
        peers=(Peer("n2", "172.18.0.3", standalone_ip_ranges=("10.0.4.240/29",)),),
        dns_zones=(DnsZone("front", "front", tasks=(TaskRecords("pool.1.a", "10.0.4.21"),)),),
    )

    assert balancer_test(configuration)(address) is is_balancer
