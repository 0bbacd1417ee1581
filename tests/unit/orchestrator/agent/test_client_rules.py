"""Which clients may reconnect to a task after it has exited."""

import pytest

from orchestrator.agent.client_rules import clients_of_draining, idle_timeout, mounts_docker_socket, possible_clients
from orchestrator.model.container import ContainerSpec, Mount
from orchestrator.model.dns_records import DnsClient, DnsZone
from orchestrator.model.network import Endpoint, LoadBalancedService, NetworkConfiguration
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
    assert idle_timeout(task(labels=(("swarm.drain-idle", "1m"),))) == 60.0
    assert idle_timeout(None) == idle_timeout(task()) == 5.0
