"""A cluster connects to the host only on the allowed ports. The servers listen on the cluster's own bridge."""

from __future__ import annotations

import dataclasses
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_swarm import Cluster, Load, Service
from pytest_swarm.cluster.lifecycle.unreachable import is_attached
from pytest_swarm.plugin.stash import session_of
from tests.cluster.conftest import COMMAND, IMAGE, QUICK

pytestmark = pytest.mark.cluster

CONNECT = """
import errno, socket, sys
with socket.socket() as client:
    client.settimeout(10)
    print(errno.errorcode.get(client.connect_ex((sys.argv[1], int(sys.argv[2]))), "connected"))
"""
SEND_DATAGRAM = """
import socket, sys
with socket.socket(type=socket.SOCK_DGRAM) as client:
    client.sendto(b"x", (sys.argv[1], int(sys.argv[2])))
print("sent")
"""
COMPOSE = f"""
services:
  web:
    image: {IMAGE}:1
    command: /docker-swarm-test
    ports: ["8080:8080"]
    extra_hosts: ["host.docker.internal:host-gateway"]
"""
LOCUSTFILE = """
import os, socket
from locust import HttpUser, constant, task

for port in os.environ["PORTS"].split():
    with socket.socket() as client:
        client.connect_ex((os.environ["ADDRESS"], int(port)))

class Visitor(HttpUser):
    wait_time = constant(0.1)

    @task
    def visit(self):
        self.client.get("/", headers={"Connection": "close"})
"""


@pytest.fixture(scope="module")
def allowed_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


@pytest.fixture(scope="module")
def swarm(request: pytest.FixtureRequest, swarm_engine: str, allowed_port: int) -> Cluster:
    session = session_of(request.config)
    options = dataclasses.replace(session.options, nodes=1, managers=1, allow_host_port=(allowed_port,))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(session, "options", options)
        cluster: Cluster = request.getfixturevalue("fresh_swarm")
    if not is_attached(cluster.network.attrs):
        pytest.skip("the engine's bridges are not on this machine")
    return cluster


@pytest.fixture
def mock_server(swarm: Cluster, allowed_port: int) -> Iterator[socket.socket]:
    with socket.create_server((swarm.host_address, allowed_port)) as server:
        yield server


@pytest.fixture
def database(swarm: Cluster) -> Iterator[socket.socket]:
    with socket.create_server((swarm.host_address, 0)) as server:
        yield server


def run_in_node(swarm: Cluster, source: str, address: tuple[str, int], *prefix: str) -> str:
    return swarm.nodes[0].run_command([*prefix, "/usr/bin/python3", "-ISBc", source, *map(str, address)]).strip()


def run_in_task(swarm: Cluster, service: Service, source: str, address: tuple[str, int]) -> str:
    container = service.newest_task()["Status"]["ContainerStatus"]["ContainerID"]
    process = swarm.nodes[0].client.api.inspect_container(container)["State"]["Pid"]
    return run_in_node(swarm, source, address, "nsenter", f"--target={process}", "--net", "--mount")


def test_a_task_reaches_only_the_allowed_port(
    swarm: Cluster, mock_server: socket.socket, database: socket.socket, allowed_port: int, tmp_path: Path
) -> None:
    (tmp_path / "compose.yml").write_text(COMPOSE)
    web = swarm.deploy_stack(tmp_path / "compose.yml")["web"]

    assert run_in_task(swarm, web, CONNECT, database.getsockname()) == "ECONNREFUSED"
    assert run_in_task(swarm, web, CONNECT, mock_server.getsockname()) == "connected"
    assert run_in_task(swarm, web, CONNECT, ("host.docker.internal", allowed_port)) == "connected"
    with socket.socket(type=socket.SOCK_DGRAM) as collector:
        collector.bind((swarm.host_address, 0))
        run_in_task(swarm, web, SEND_DATAGRAM, collector.getsockname())
        with pytest.raises(BlockingIOError):
            collector.recv(1, socket.MSG_DONTWAIT)


@pytest.mark.usefixtures("docker_may_lose")
def test_a_locust_file_reaches_only_the_allowed_port(
    swarm: Cluster, load: Load, mock_server: socket.socket, database: socket.socket, tmp_path: Path
) -> None:
    (tmp_path / "locustfile.py").write_text(LOCUSTFILE)
    env = {"ADDRESS": swarm.host_address, "PORTS": f"{database.getsockname()[1]} {mock_server.getsockname()[1]}"}
    web = swarm.deploy(f"{IMAGE}:1", command=COMMAND, replicas=1, order="start-first", env={**QUICK, "GRACEFUL": "1"})

    with load(web, locustfile=tmp_path / "locustfile.py", users=1, env=env):
        web.update(image=f"{IMAGE}:2")

    mock_server.setblocking(False)
    mock_server.accept()[0].close()
    database.setblocking(False)
    with pytest.raises(BlockingIOError):
        database.accept()


def test_the_rules_outlast_a_restart_and_its_healing(
    swarm: Cluster, mock_server: socket.socket, database: socket.socket
) -> None:
    swarm.restart("n1")
    swarm.heal()

    assert run_in_node(swarm, CONNECT, database.getsockname()) == "ECONNREFUSED"
    assert run_in_node(swarm, CONNECT, mock_server.getsockname()) == "connected"
    socket.create_connection((swarm.nodes[0].address, 2377), timeout=10).close()
