"""Which containers serve a port, given the output of `docker ps` and `docker service ls`."""

from __future__ import annotations

from typing import Any

from pytest_swarm.watch.container_events import containers_behind


def container(name: str, ports: str = "", networks: str = "bridge", labels: str = "") -> dict[str, Any]:
    return {"ID": name, "Ports": ports, "Networks": networks, "Labels": labels}


def test_containers_behind_a_proxy_share_its_network() -> None:
    containers = [
        container("proxy", "0.0.0.0:80->80/tcp, [::]:80->80/tcp", "bridge,web"),
        container("shop", "8080/tcp", "web"),
        container("database", "5432/tcp", "inner"),
        container("else", "0.0.0.0:8080->80/tcp"),
    ]
    assert containers_behind(80, containers) == {"proxy", "shop"}
    assert containers_behind(8080, containers) == {"else"}
    assert containers_behind(443, containers) == set()


def test_a_range_of_ports_is_published_as_a_whole() -> None:
    assert containers_behind(8005, [container("web", "127.0.0.1:8000-8010->8000-8010/tcp")]) == {"web"}


def test_the_containers_of_swarm_mode_publish_nothing_themselves() -> None:
    labels = "com.docker.swarm.service.id=x,com.docker.swarm.service.name={},com.docker.swarm.task="
    containers = [
        container("web.1", "80/tcp", "ingress", labels.format("shop_web")),
        container("else.1", "80/tcp", "ingress", labels.format("else")),
    ]
    services = [{"Name": "shop_web", "Ports": "*:8080->80/tcp"}, {"Name": "else", "Ports": "*:81->80/tcp"}]
    assert containers_behind(8080, containers, services) == {"web.1"}
