"""A container on the cluster's network that is not a node: what it can reach, and the effect of its garbage input."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from tests.cluster.command_line import read, succeed

if TYPE_CHECKING:
    import docker

pytestmark = pytest.mark.cluster

PROBE_SCRIPT = Path(__file__).with_name("outsider_probe.py")
SECONDS = 90
MEMORY_GROWTH_BYTES = 64 * 2**20


@pytest.fixture
def outsider(swarm: Cluster, swarm_host: docker.DockerClient, swarm_node_image: str) -> Iterator[Any]:
    """An idle container of the node image on the nodes' network."""
    node = swarm.nodes[0].container
    node.reload()
    network = next(iter(node.attrs["NetworkSettings"]["Networks"]))
    container = swarm_host.containers.run(
        swarm_node_image,
        entrypoint=["sleep", "600"],
        network=network,
        labels=node.labels,
        detach=True,
    )
    try:
        yield container
    finally:
        container.remove(force=True)


def run_probe(outsider: Any, *arguments: str) -> Any:
    """Run outsider_probe.py in the container and return its result."""
    argv = ["timeout", str(SECONDS), "python3", "-c", PROBE_SCRIPT.read_text(), *arguments]
    status, (output, error) = outsider.exec_run(argv, demux=True)
    assert status == 0, (error or b"").decode()
    return json.loads(output)


def address_of(node: Node) -> str:
    return succeed(node, "info", "--format", "{{.Swarm.NodeAddr}}")


def daemon(node: Node) -> tuple[str, int]:
    """(PID, resident memory in bytes) of the node's swarmd."""
    pid = read(node, "pgrep", "-f", "^python3 -m orchestrator").split()[0]
    status = read(node, "cat", f"/proc/{pid}/status")
    found = re.search(r"VmRSS:\s+(\d+) kB", status)
    assert found is not None
    return pid, int(found[1]) * 1024


def test_outsider_can_read_only_the_root_certificate(swarm: Cluster, outsider: Any) -> None:
    succeed(swarm.leader, "node", "ls")
    managers = 0
    for node in swarm.nodes:
        found = run_probe(outsider, "scan", address_of(node))
        # Neither a Docker API nor a DNS server responds to an outsider.
        assert found["responses"] == {}, found
        if found["ca"] is None:
            assert succeed(swarm.leader, "node", "inspect", "--format", "{{.Spec.Role}}", node.name) == "worker"
            continue
        managers += 1
        assert found["ca"].strip() == succeed(swarm.leader, "swarm", "ca")
        assert set(found["refused"].values()) == {403}, found
        assert found["join"] in (400, 421), found
    assert managers >= 1


def test_garbage_from_an_outsider_causes_no_crash_leak_or_election(swarm: Cluster, outsider: Any, deploy: Any) -> None:
    web: Service = deploy(replicas=2)
    before = {node.name: daemon(node) for node in swarm.nodes}
    leader = swarm.leader.name
    for seed, node in enumerate(swarm.nodes):
        assert run_probe(outsider, "garbage", address_of(node), str(seed))["sent"] > 100
    for node in swarm.nodes:
        pid, memory = daemon(node)
        assert pid == before[node.name][0], f"swarmd of {node.name} was restarted"
        assert memory - before[node.name][1] < MEMORY_GROWTH_BYTES, (memory, before[node.name])
        sys.stdout.write(f"{node.name}: swarmd {before[node.name][1] >> 20} MiB before, {memory >> 20} MiB after\n")
    assert swarm.leader.name == leader
    states = succeed(swarm.leader, "node", "ls", "--format", "{{.Status}}").split()
    assert states == ["Ready"] * len(swarm.nodes)
    web.scale(3)


def test_idle_connections_of_an_outsider_do_not_block_the_nodes(swarm: Cluster, outsider: Any) -> None:
    held = run_probe(outsider, "hold", address_of(swarm.leader))
    assert held["open"] < 200, held
    for node in swarm.nodes:
        succeed(node, "info")
    assert succeed(swarm.leader, "node", "ls", "--format", "{{.Status}}").split() == ["Ready"] * len(swarm.nodes)
