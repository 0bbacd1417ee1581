"""Overlay networks keep their tasks apart, on one node and across nodes."""

from __future__ import annotations

import pytest

from pytest_swarm import Cluster, Healthcheck
from tests.cluster.conftest import COMMAND, NEXT_IMAGE

pytestmark = pytest.mark.cluster

PRINT_REACHABLE = """
import socket, sys
for address in sys.argv[1:]:
    with socket.socket() as connection:
        connection.settimeout(2)
        if connection.connect_ex((address, 8080)) == 0:
            print(address)
"""


def address_of(task: dict) -> str:
    return task["NetworksAttachments"][0]["Addresses"][0].partition("/")[0]


def test_a_task_reaches_only_the_tasks_of_its_own_network(swarm: Cluster) -> None:
    healthcheck = Healthcheck(["CMD", *COMMAND, "--check"], start_period=30)
    keywords = {"command": COMMAND, "replicas": 2, "publish": {}, "endpoint_mode": "dnsrr", "healthcheck": healthcheck}
    groups = [
        swarm.deploy(NEXT_IMAGE, name=name, networks=[swarm.create_network(f"{name}-net")], **keywords).tasks()
        for name in ("red", "blue")
    ]
    addresses = [address_of(task) for tasks in groups for task in tasks]

    for tasks in groups:
        pid = tasks[0]["Status"]["ContainerStatus"]["PID"]
        command = ["nsenter", "-t", str(pid), "-n", "python3", "-c", PRINT_REACHABLE, *addresses]
        assert swarm.node_of(tasks[0]).run_command(command).split() == list(map(address_of, tasks))
