"""Others use the nodes, too: ordinary containers, compose projects, firewalls, and administrators."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.hosts.plain_hosts import Host, Hosts, answers, commands, until, until_ready, until_running

pytestmark = [pytest.mark.soak, pytest.mark.cluster]

HEAL_SECONDS = 30.0
"""Ten times what it takes on a quiet machine."""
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


def until_all_works(when: str, outside: Host, *nodes: Host) -> None:
    """Every published port answers on every node, and tasks reach each other by name."""

    def attempt() -> Done[None] | NotYet:
        asked = [(node, port, what) for node in nodes for port, what in PORTS.items()]
        found = [f"{what} on {node.address}" for node, port, what in asked if not answers(outside, node, port)]
        reach = f"docker exec $(docker ps --quiet --filter name=web. | head --lines=1) {REACH_BY_NAME}"
        found += [f"names on {node.address}" for node in nodes if not node.succeeds(reach)]
        return NotYet(f"these do not: {', '.join(found)}") if found else Done(None)

    wait_until(attempt, what=f"everything to answer {when}", timeout=HEAL_SECONDS)


def use_and_install(node: Host, package: Path) -> None:
    """Others have come first."""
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
    """Type what the page says for this firewall."""
    for rule in commands("Ports between the nodes"):
        if rule.startswith(firewall):
            node.run(rule.replace("192.168.7.0/24", f"{node.address}/24"))


def test_the_swarm_and_others_get_on(hosts: Hosts, package: Path) -> None:
    first, second, outside = (hosts.make(number) for number in range(10, 13))
    for node in (first, second):
        use_and_install(node, package)
    further, _ = hosts.add_card(first), hosts.add_card(outside)
    assert not first.succeeds("docker swarm init")
    first.run(commands("Others on the machine")[0])
    serve(first, second)
    until_all_works("after the installation", outside, first, second)
    assert outside.succeeds(f"curl --silent --fail --max-time 3 http://{further}:8080/")

    first.run("docker compose down && docker compose up --detach")
    until_all_works("after docker compose", outside, first, second)
    first.run("nft flush ruleset && systemctl restart docker")
    until_all_works("after a flush", outside, first, second)
    for node in (first, second):
        open_ports(node, "ufw")
        node.run("ufw --force enable")
    until_all_works("behind ufw", outside, first, second)
    until_ready(first, 2)


def test_firewalld_a_new_name_and_a_lost_majority(hosts: Hosts, package: Path) -> None:
    first, second, outside = (hosts.make(number) for number in range(14, 17))
    for node in (first, second):
        use_and_install(node, package)
    first.run(commands("Install")[-1])
    serve(first, second)
    for node in (first, second):
        node.run("systemctl start firewalld")
        open_ports(node, "firewall-cmd")
    until_all_works("behind firewalld", outside, first, second)
    until_ready(first, 2)

    second.run("hostname renamed")
    second.run(commands("Others on the machine")[1])
    until(lambda: "renamed" in first.run("docker node ls"), "the new name", HEAL_SECONDS)

    hosts.remove(first)
    assert not second.succeeds("timeout 20 docker node ls")
    for command in commands("Most managers are lost"):
        second.run(command)
    until_running(second, 2)
    until_all_works("alone", outside, second)
