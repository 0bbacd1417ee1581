"""A restart of `swarmd` only delays its API clients, and a node with a hung engine keeps serving."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import wait_until
from tests.cluster.command_line import IMAGE, read
from tests.cluster.conftest import IMAGE as SAMPLE
from tests.cluster.conftest import QUICK
from tests.cluster.orchestrator.faults.probes import process

pytestmark = pytest.mark.cluster

# Ten times the duration on an idle machine.
RESTART_SECONDS = 15.0
# Ten times the duration of such an update on an idle machine.
UPDATE_SECONDS = 30.0
GET_INFO = """
import socket
client = socket.socket(socket.AF_UNIX)
client.connect("/mounted.sock")
client.sendall(b"GET /info HTTP/1.0\\r\\n\\r\\n")
print(client.recv(12).decode())
"""


def test_requests_and_mounted_sockets_survive_a_daemon_restart(swarm: Cluster) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode has no daemon beside its engine")
    node = swarm.nodes[-1]
    mount = ["-v", "/var/run/docker.sock:/mounted.sock"]
    sleep = ["--entrypoint", "python3", IMAGE, "-c", "import time; time.sleep(600)"]
    container = node.run_command(["docker", "run", "-d", "--rm", *mount, *sleep]).strip()
    stop, latencies = threading.Event(), list[float]()

    def poll_api() -> None:
        while not stop.is_set():
            began = time.monotonic()
            node.client.ping()
            node.client.containers.list()
            latencies.append(time.monotonic() - began)

    client = threading.Thread(target=poll_api)
    try:
        before = process(node, "-f", "^python3 -m orchestrator$")
        node.run_command(["kill", "-KILL", before])
        # Idle connections end with the daemon, and the relay reports that a moment later.
        node.client.api.close()
        client.start()
        # Use the socket that was mounted before the restart.
        assert read(node, "docker", "exec", container, "python3", "-c", GET_INFO).split()[1] == "200"
        assert process(node, "-f", "^python3 -m orchestrator$") != before
    finally:
        stop.set()
        client.join(RESTART_SECONDS)
        node.run_command(["docker", "rm", "-f", container])
    assert latencies
    assert max(latencies) < RESTART_SECONDS


def test_hung_engine_neither_takes_its_node_down_nor_blocks_an_update(
    swarm: Cluster, deploy: Callable[..., Service]
) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode is part of its engine, and hangs with it")
    leader = swarm.leader
    node = next(each for each in reversed(swarm.nodes) if each is not leader)
    web = deploy(replicas=2, constraints=[f"node.hostname!={node.name}"], env=QUICK)
    engine = process(node, "-x", "dockerd")
    node.run_command(["kill", "-STOP", engine])
    try:
        # Force a new leader, with which the node must open a new session.
        leader.run_command(["kill", "-KILL", process(leader, "-f", "^python3 -m orchestrator$")])
        wait_until(leader.knows_leader, what="a new leader", timeout=RESTART_SECONDS)
        web.update(image=f"{SAMPLE}:2", timeout=UPDATE_SECONDS)
        states = {each["Description"]["Hostname"]: each["Status"]["State"] for each in swarm.api.nodes()}
    finally:
        node.run_command(["kill", "-CONT", engine])
    assert states[node.name] == "ready"


def test_kernel_state_of_an_uninstalled_daemon_can_be_removed(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    """This is the case of a machine that returns to plain Docker without leaving the swarm."""
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode has no daemon beside its engine")
    node = swarm.nodes[-1]
    deploy(replicas=2, env=QUICK, labels={"swarm.ingress": "http"}, constraints=[f"node.hostname=={node.name}"])
    remove = ["python3", "-m", "orchestrator.remove"]
    # Stop the init process, which would restart `swarmd`.
    node.container.kill("SIGSTOP")
    try:
        assert b"swarmd is running: stop it first" in node.container.exec_run(remove).output
        node.run_command(["kill", "-KILL", process(node, "-f", "^python3 -m orchestrator$")])
        assert b"docker rm --force" in node.container.exec_run(remove).output
        # The init process still holds the daemon's socket, but nothing serves it.
        engine = "export DOCKER_HOST=unix:///run/engine/docker.sock"
        tasks = "$(docker ps --all --quiet --filter label=com.docker.swarm.task.id)"
        node.run_command(["sh", "-c", f"{engine}; docker rm --force {tasks}"])
        assert node.run_command(remove) == ""
        left = read(node, "sh", "-c", "nft list ruleset; iptables-save; ip -brief link")
        assert not re.findall(r"table \w+ swarm|0x53000000|7947|^(?:sw|vx)-", left, re.MULTILINE)
    finally:
        node.container.kill("SIGCONT")
    wait_until(node.answers, what="swarmd", timeout=RESTART_SECONDS)
