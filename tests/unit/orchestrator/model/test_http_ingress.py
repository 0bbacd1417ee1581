"""The service labels that assign ports to the HTTP ingress."""

import pytest

from orchestrator.model.errors import InvalidArgument
from orchestrator.model.http_ingress import DEFAULT_QUEUE_TIMEOUT_S, HttpPort, http_ports
from orchestrator.model.service import PortConfig, PublishMode

PORTS = (PortConfig(80, 8080), PortConfig(81, 8081), PortConfig(53, 53, "udp"))


def test_without_a_label_no_port_is_http() -> None:
    assert http_ports((("com.example", "http"),), PORTS) == ()


def test_service_wide_label_applies_to_all_tcp_ingress_ports() -> None:
    on_the_node = PortConfig(82, 8082, publish_mode=PublishMode.HOST)
    found = http_ports((("swarm.ingress", "http"),), (*PORTS, on_the_node))
    assert found == (HttpPort(8080, DEFAULT_QUEUE_TIMEOUT_S), HttpPort(8081, DEFAULT_QUEUE_TIMEOUT_S))


def test_a_port_can_have_its_own_label() -> None:
    assert http_ports((("swarm.ingress.8080", "http"),), PORTS) == (HttpPort(8080),)
    assert http_ports((("swarm.ingress", "http"), ("swarm.ingress.8080", "mesh")), PORTS) == (HttpPort(8081),)


def test_the_hold_is_a_duration() -> None:
    labels = (("swarm.ingress.8080", "http"), ("swarm.ingress.hold", "5s"))
    assert http_ports(labels, PORTS) == (HttpPort(8080, 5.0),)


def test_retry_label_enables_retries_of_safe_requests() -> None:
    labels = (("swarm.ingress.8080", "http"), ("swarm.ingress.retry", "safe"))
    assert http_ports(labels, PORTS) == (HttpPort(8080, retry_safe_methods=True),)


def test_reuse_label_enables_connection_reuse_for_safe_requests() -> None:
    labels = (("swarm.ingress.8080", "http"), ("swarm.ingress.reuse", "safe"))
    assert http_ports(labels, PORTS) == (HttpPort(8080, keep_alive_safe_methods=True),)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("swarm.ingress", "tcp"),
        ("swarm.ingress.8080", ""),
        ("swarm.ingress.web", "http"),
        ("swarm.ingress.hold", "30"),
        ("swarm.ingress.hold", "0s"),
        ("swarm.ingress.hold", "2m"),
        ("swarm.ingress.retry", "all"),
        ("swarm.ingress.reuse", "all"),
    ],
)
def test_malformed_label_is_rejected(name: str, value: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid"):
        http_ports(((name, value),), PORTS)
