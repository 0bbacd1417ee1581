"""Machines are rebooted without a manual drain; their tasks move to other nodes first."""

from __future__ import annotations

from functools import partial
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.cluster.orchestrator.hosts.plain_hosts import (
    WAIT_SECONDS,
    Host,
    Hosts,
    commands,
    until,
    until_ready,
    until_running,
)

if TYPE_CHECKING:
    from tests.cluster.orchestrator.hosts.conftest import LoadContext

pytestmark = [pytest.mark.soak, pytest.mark.cluster]

CREATE = "docker service create --quiet --replicas 3 --env BLOCK_SECONDS=0.2"
SERVICES = (
    f"{CREATE} --name web --publish 8080:8080 docker-swarm-test:1",
    f"{CREATE} --name api --publish 8081:8080 --label swarm.ingress=http docker-swarm-test:1",
)
TASKS = "docker ps --quiet --filter name=web. --filter name=api."
REBALANCE = "docker service update --quiet --force web && docker service update --quiet --force api"
LEADER = "docker node ls --format '{{.Hostname}} {{.ManagerStatus}}' | sed --quiet 's/ Leader//p'"
AVAILABILITY = "docker node ls --format '{{.Availability}}' | sort --unique"
RATE = 100
MIN_REQUESTS, MIN_REBOOTS = 10_000, 4
STOP_SECONDS = 90
"""The time that a machine may take to shut down before it is powered off."""


def has_tasks(manager: Host, node: Host) -> bool:
    """Whether the node runs tasks, after rebalancing them if necessary."""
    return bool(node.run(TASKS)) or (manager.succeeds(REBALANCE) and bool(node.run(TASKS)))


def test_reboots_lose_nothing(hosts: Hosts, package: Path, no_request_lost: LoadContext) -> None:
    """Reboot a worker, then the only manager, then repeatedly the leader of three managers."""
    first, second, third = nodes = [hosts.make(number) for number in range(14, 17)]
    outside = hosts.make(17)
    for host in nodes:
        host.install(package)
    first.run(commands("Install")[-1])
    for host in (second, third):
        host.run(first.run("docker swarm join-token worker | grep token"))
    for service in SERVICES:
        first.run(service)
    until_running(first, 3)

    sent = 0
    for number in count(1):
        if sent >= MIN_REQUESTS and number > MIN_REBOOTS:
            break
        if number == 3:
            first.run("docker node promote host15 host16")
        rebooted = third if number == 1 else nodes[int(first.run(LEADER).removeprefix("host")) - 14]
        others = [host for host in nodes if host is not rebooted]
        with no_request_lost(f"reboot {number}", outside, *others, rate=RATE) as seen:
            until(partial(has_tasks, first, rebooted), "a task on the machine", WAIT_SECONDS)
            rebooted.container.restart(timeout=STOP_SECONDS)
            rebooted.wait_up()
            until_ready(first, 3)
            until_running(first, 3)
        sent += sum(seen["sent"].values())
        assert first.run(AVAILABILITY) == "Active\n"
