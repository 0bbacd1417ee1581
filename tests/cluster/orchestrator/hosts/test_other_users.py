"""Coexistence with other users of the nodes: plain containers, compose projects, firewalls and administrators."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.orchestrator.hosts.plain_hosts import (
    Host,
    Hosts,
    commands,
    responds,
    until,
    until_ready,
    until_running,
)

pytestmark = [pytest.mark.soak, pytest.mark.cluster]

HEAL_SECONDS = 30.0
"""Ten times the duration on an idle machine."""
COMPOSE = """\
name: shop
services:
  till:
    image: docker-swarm-test:1
    environment: {BLOCK_SECONDS: "0.05"}
    ports: ["8001:8080"]
"""
CREATE = "docker service create --quiet --replicas 2 --network back --env BLOCK_SECONDS=0.05"
REACH_BY_NAME = "/usr/bin/python3 -ISB -c 'import socket; socket.create_connection((b\"api\", 8080), 3)'"
PORTS = {8000: "an ordinary container", 8001: "a compose project", 8080: "the mesh", 8081: "the HTTP ingress"}


def wait_all_reachable(when: str, outside: Host, *nodes: Host) -> None:
    """Wait until every published port responds on every node, and tasks reach each other by name."""

    def attempt() -> Done[None] | NotYet:
        targets = [(node, port, what) for node in nodes for port, what in PORTS.items()]
        failing = [f"{what} on {node.address}" for node, port, what in targets if not responds(outside, node, port)]
        reach = f"docker exec $(docker ps --quiet --filter name=web. | head --lines=1) {REACH_BY_NAME}"
        failing += [f"DNS on {node.address}" for node in nodes if not node.succeeds(reach)]
        return NotYet(f"not responding: {', '.join(failing)}") if failing else Done(None)

    wait_until(attempt, what=f"everything to respond {when}", timeout=HEAL_SECONDS)


def install_on_used_host(node: Host, package: Path) -> None:
    """Install the package on a host that already runs a plain container and a compose project."""
    node.run("docker run --detach --publish 8000:8080 --env BLOCK_SECONDS=0.05 docker-swarm-test:1")
    node.run(f"cat > compose.yaml << 'end'\n{COMPOSE}end\ndocker compose up --detach")
    node.install(package)


def serve(first: Host, second: Host) -> None:
    """Join the second machine as a manager, and create the services."""
    second.run(first.run("docker swarm join-token manager | grep token"))
    first.run("docker network create --driver overlay back")
    first.run(f"{CREATE} --name web --publish 8080:8080 docker-swarm-test:1")
    first.run(f"{CREATE} --name api --publish 8081:8080 --label swarm.ingress=http docker-swarm-test:1")
    until_running(first, 2)


def open_ports(node: Host, firewall: str) -> None:
    """Run the documented commands for this firewall."""
    for rule in commands("Ports between the nodes"):
        if rule.startswith(firewall):
            node.run(rule.replace("192.168.7.0/24", f"{node.address}/24"))


def test_swarm_coexists_with_containers_compose_and_ufw(hosts: Hosts, package: Path) -> None:
    first, second, outside = (hosts.make(number) for number in range(10, 13))
    for node in (first, second):
        install_on_used_host(node, package)
    second_address, _ = hosts.add_interface(first), hosts.add_interface(outside)
    assert not first.succeeds("docker swarm init")
    first.run(commands("Others on the machine")[0])
    serve(first, second)
    wait_all_reachable("after the installation", outside, first, second)
    assert outside.succeeds(f"curl --silent --fail --max-time 3 http://{second_address}:8080/")

    first.run("docker compose down && docker compose up --detach")
    wait_all_reachable("after docker compose", outside, first, second)
    first.run("nft flush ruleset && systemctl restart docker")
    wait_all_reachable("after a flush", outside, first, second)
    for node in (first, second):
        open_ports(node, "ufw")
        node.run("ufw --force enable")
    wait_all_reachable("behind ufw", outside, first, second)
    until_ready(first, 2)


def test_firewalld_hostname_change_and_quorum_loss(hosts: Hosts, package: Path) -> None:
    first, second, outside = (hosts.make(number) for number in range(14, 17))
    for node in (first, second):
        install_on_used_host(node, package)
    first.run(commands("Install")[-1])
    serve(first, second)
    for node in (first, second):
        node.run("systemctl start firewalld")
        open_ports(node, "firewall-cmd")
    wait_all_reachable("behind firewalld", outside, first, second)
    until_ready(first, 2)

    second.run("hostname renamed")
    second.run(commands("Others on the machine")[1])
    until(lambda: "renamed" in first.run("docker node ls"), "the new name", HEAL_SECONDS)

    hosts.remove(first)
    assert not second.succeeds("timeout 20 docker node ls")
    for command in commands("Most managers are lost"):
        second.run(command)
    until_running(second, 2)
    wait_all_reachable("alone", outside, second)
