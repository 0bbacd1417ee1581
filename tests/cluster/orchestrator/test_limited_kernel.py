"""A cluster on the simulated kernel of tests/limited_kernel. `make clusters-limited` runs these tests."""

import contextlib
import time
from collections import Counter
from collections.abc import Callable, Iterator

import docker
import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.lifecycle import preflight
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.runtime.host.engine_client import DockerUnavailable
from tests.cluster.conftest import NEXT_IMAGE, QUICK, overlay_network
from tests.cluster.orchestrator.test_questions import _REQUEST_REPEATEDLY
from tests.limited_kernel.plugin import NFT_IN_NODE

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.skipif(
        "not config.pluginmanager.has_plugin('tests.limited_kernel.plugin')", reason="run make clusters-limited"
    ),
]
REQUESTS = 90


@pytest.fixture
def overlay(request: pytest.FixtureRequest, swarm: Cluster) -> Iterator[str]:
    with overlay_network(request, swarm, "limited") as name:
        yield name


@contextlib.contextmanager
def refusing(node: Node, pattern: str) -> Iterator[None]:
    node.run_command(["sh", "-c", f"echo '{pattern}' >{NFT_IN_NODE}.refused"])
    try:
        yield
    finally:
        node.run_command(["rm", f"{NFT_IN_NODE}.refused"])


def test_a_virtual_ip_reaches_all_tasks_after_an_update(
    swarm: Cluster, deploy: Callable[..., Service], load: Load, overlay: str
) -> None:
    web = deploy(replicas=3, env={"BLOCK_SECONDS": "0"}, networks=[overlay])
    with load(web, rate=20, targets="all-nodes") as run:
        web.update(image=NEXT_IMAGE)
    assert run.lost == 0, run.explain()

    network_id = swarm.api.inspect_network(overlay)["Id"]
    addresses = {entry["NetworkID"]: entry["Addr"] for entry in web.inspect()["Endpoint"]["VirtualIPs"]}
    url = f"http://{addresses[network_id].partition('/')[0]}:8080/"
    running = [task for task in web.tasks() if task["Status"]["State"] == "running"]
    assert len(running) == 3
    for task in running:
        pid = str(task["Status"]["ContainerStatus"]["PID"])
        output = swarm.node_of(task).run_command(
            ["nsenter", "-t", pid, "-n", "python3", "-c", _REQUEST_REPEATEDLY, url, str(REQUESTS)]
        )
        shares = Counter(output.split())
        assert (len(shares), shares.total()) == (3, REQUESTS), shares


def test_the_run_and_the_nodes_say_that_balancing_is_random(request: pytest.FixtureRequest, swarm: Cluster) -> None:
    for lines in (session_of(request.config).notes, swarm.api.info()["Warnings"]):
        assert any("lacks numgen" in line and "random task" in line for line in lines), lines


def test_the_preflight_names_a_feature_only_if_the_orchestrator_needs_it(
    swarm_host: docker.DockerClient, swarm_node_image: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(preflight, "_PROBE_SCRIPT", f"echo netdev >{NFT_IN_NODE}.refused{preflight._PROBE_SCRIPT}")

    assert preflight.check_capabilities(swarm_host, swarm_node_image, ["docker"]) == []
    with pytest.raises(DockerUnavailable, match=r"lacks netdev \(CONFIG_NF_TABLES_NETDEV\).*wsl --update"):
        preflight.check_capabilities(swarm_host, swarm_node_image, ["orchestrator"])


def test_rejected_rules_end_an_update_with_the_reason(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    web = deploy(replicas=2, env=QUICK)
    began = time.monotonic()
    reason = "rejects the network rules of n2: .*Could not process rule.*masquerade"
    with refusing(swarm.node("n2"), "masquerade"), pytest.raises(OperationFailed, match=reason):
        web.update(image=NEXT_IMAGE)
    assert time.monotonic() - began < 15

    web.wait_converged(NEXT_IMAGE)
