"""Docker's published ports and virtual IPs on a kernel without IPVS."""

from __future__ import annotations

import pytest

from pytest_swarm import InvalidRun
from tests.cluster.conftest import COMMAND, IMAGE, NEXT_IMAGE, QUICK
from tests.support.until import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

HEALTHCHECK = {"test": ["CMD", *COMMAND, "--check"], "interval": 0.5, "start_period": 60}
SERVER = """
import socket, threading
def tcp():
    server = socket.create_server(("", 80))
    while True:
        with server.accept()[0] as connection:
            connection.sendall(socket.gethostname().encode())
threading.Thread(target=tcp, daemon=True).start()
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("", 80))
while True:
    udp.sendto(socket.gethostname().encode(), udp.recvfrom(100)[1])
"""
CLIENT = """
import socket, sys
kind, host, port = sys.argv[1:]
names = set()
for _ in range(40):
    with socket.socket(type=socket.SOCK_DGRAM if kind == "udp" else socket.SOCK_STREAM) as client:
        client.settimeout(1)
        try:
            client.connect((host, int(port)))
            if kind == "udp":
                client.send(b"?")
            names.add(client.recv(100).decode())
        except OSError as error:
            names = {type(error).__name__}
            break
print(*sorted(names))
"""
TASKS = ["task1", "task2"]


@pytest.fixture(scope="module")
def swarm_engine():
    return "docker"


@pytest.fixture(scope="module")
def swarm(fresh_swarm):
    if not fresh_swarm.engine.has_stand_in:
        pytest.skip("this kernel has IPVS")
    return fresh_swarm


@pytest.fixture
def echo(swarm):
    """Two tasks that respond with their names, on the published port 9000 and behind a virtual IP."""
    ports = [{"Protocol": protocol, "PublishedPort": 9000, "TargetPort": 80} for protocol in ("tcp", "udp")]
    container = {"Image": f"{IMAGE}:1", "Command": ["python3", "-ISc", SERVER], "Hostname": "task{{.Task.Slot}}"}
    template = {
        "ContainerSpec": container | {"StopGracePeriod": 0},
        "Networks": [{"Target": swarm.create_network("back")}],
    }
    spec = {"TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 2}}, "EndpointSpec": {"Ports": ports}}
    service = swarm.service(swarm.create_service({"Name": "echo", **spec}))
    service.wait_converged()
    return service


def responses(node, kind, host, port=9000, inside=()):
    return node.run_command([*inside, "python3", "-ISc", CLIENT, kind, host, str(port)]).split()


def wait_for_the_mesh(swarm, echo):
    """Wait until every published port and the virtual IP lead to both tasks, and no request fails."""
    first = swarm.nodes[0]
    for node in swarm.nodes:
        for client, kind, host in [
            (first, "tcp", node.address),
            (first, "udp", node.address),
            (node, "tcp", "127.0.0.1"),
        ]:
            wait_until(lambda route=(client, kind, host): responses(*route) == TASKS, 90)
    for task in echo.tasks():
        if task["DesiredState"] == task["Status"]["State"] == "running":
            node = swarm.node_of(task)
            inside = ("docker", "exec", task["Status"]["ContainerStatus"]["ContainerID"])
            wait_until(lambda route=(node, "tcp", "echo", 80, inside): responses(*route) == TASKS, 90)


def test_ports_and_virtual_ips_reach_every_task_until_the_service_is_removed(swarm, echo):
    wait_for_the_mesh(swarm, echo)

    echo.remove()

    for node in swarm.nodes:
        wait_until(lambda node=node: responses(node, "tcp", node.address) == ["ConnectionRefusedError"], 60)


@pytest.mark.parametrize("fault", ["kill_engine", "kill"])
def test_the_mesh_survives_a_restart(swarm, echo, fault):
    wait_for_the_mesh(swarm, echo)

    getattr(swarm, fault)(max(echo.nodes())).heal()
    echo.wait_converged()

    wait_for_the_mesh(swarm, echo)


def test_the_mesh_survives_a_crash_of_the_stand_in(swarm, echo):
    node = swarm.nodes[-1]
    node.run_command(["kill", "-KILL", balancer_of(node)])
    echo.scale(0)
    echo.scale(2)

    wait_for_the_mesh(swarm, echo)


def test_other_nodes_cannot_reach_the_diagnostic_port(swarm):
    node = swarm.nodes[-1]
    command = ["ss", "-Hltn", "sport", "=", "7947"]
    wait_until(lambda: node.run_command(command))

    listening = node.run_command(command)

    assert [line.split()[3] for line in listening.splitlines()] == ["127.0.0.1:7947"]


def test_an_update_with_a_healthcheck_loses_nothing_and_names_the_stand_in(swarm, load):
    web = swarm.deploy(f"{IMAGE}:1", command=COMMAND, replicas=2, env=QUICK, healthcheck=HEALTHCHECK)

    with load(web, requests=None) as run:
        web.update(image=NEXT_IMAGE)

    assert run.lost == 0, run.explain()
    assert "nftables balanced Docker's mesh" in run.explain()
    # Each node adds and removes two tasks.
    assert run.result.audits.stand_in.decisions >= 4 * len(swarm.nodes)


def test_a_stand_in_that_hangs_makes_the_run_invalid(swarm, load):
    web = swarm.deploy(f"{IMAGE}:1", command=COMMAND, replicas=1, env=QUICK, healthcheck=HEALTHCHECK)
    node = swarm.nodes[-1]
    pid = balancer_of(node)
    node.run_command(["kill", "-STOP", pid])

    try:
        with pytest.raises(InvalidRun, match="stand-in for IPVS applied"), load(web, requests=None, targets="n1"):
            web.scale(2)
    finally:
        node.run_command(["kill", "-CONT", pid])


def balancer_of(node):
    return node.run_command(["pgrep", "--parent", "1", "-f", "cluster.balancer"]).strip()
