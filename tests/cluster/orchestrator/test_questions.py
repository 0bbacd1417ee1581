"""One test for each question that the article's author left open or did not try."""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.cluster.command_line import command, read, update_and_wait
from tests.cluster.conftest import overlay_network

pytestmark = pytest.mark.cluster

BLOCK_S = 4.0
REMOVAL_S = 20.0
VIP_REQUESTS = 150
_REQUEST_ONCE = "import urllib.request as r,sys;print(r.urlopen(sys.argv[1],timeout=20).status)"
_REQUEST_REPEATEDLY = """
import urllib.request as r, sys
for _ in range(int(sys.argv[2])):
    print(r.urlopen(sys.argv[1], timeout=5).headers["X-Task"])
"""


@pytest.fixture
def overlay(request: pytest.FixtureRequest, swarm: Cluster) -> Iterator[str]:
    """An overlay network without services."""
    with overlay_network(request, swarm, "asked") as name:
        yield name


def run_python(cluster: Cluster, program: str, *arguments: str) -> list[str]:
    """Run a Python program on the first node and return its output lines. Raises AssertionError if it fails."""
    return read(cluster.nodes[0], "python3", "-c", program, *arguments).splitlines()


def test_service_rm_completes_in_flight_requests_before_removing_the_containers(
    swarm: Cluster, deploy: Callable[..., Service]
) -> None:
    web = deploy(replicas=3, env={"BLOCK_SECONDS": str(BLOCK_S)})
    url = f"http://{swarm.nodes[0].address}:8080/"
    statuses: list[str] = []
    request = threading.Thread(target=lambda: statuses.extend(run_python(swarm, _REQUEST_ONCE, url)))
    request.start()
    time.sleep(BLOCK_S / 4)  # the request is being served now

    started = time.monotonic()
    web.remove(timeout=REMOVAL_S)
    seconds = time.monotonic() - started
    request.join(timeout=REMOVAL_S)

    print(f"all containers were gone {seconds:.1f} s after `service rm`")  # noqa: T201
    assert statuses == ["200"]
    assert seconds > BLOCK_S / 2, "the containers were removed before the response arrived"


def test_ten_replicas_are_spread_evenly_over_the_nodes(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    web = deploy(replicas=3)
    before = {task["ID"] for task in web.tasks()}

    operation = web.scale(10)

    running = {task["ID"]: task["NodeID"] for task in web.tasks() if task["Status"]["State"] == "running"}
    shares = sorted(Counter(running.values()).values())
    print(f"{shares} tasks on the nodes after {operation.seconds:.1f} s")  # noqa: T201
    assert sum(shares) == 10
    assert len(shares) == len(swarm.nodes)
    assert shares[-1] - shares[0] <= 1
    assert before <= set(running), "scaling replaced tasks that were there"


def test_a_network_is_added_and_removed_under_load(deploy: Callable[..., Service], load: Load, overlay: str) -> None:
    web = deploy(replicas=3, parallelism=2)

    with load(web) as run:
        update_and_wait(web, "--network-add", overlay)
        added = web.inspect()["Spec"]["TaskTemplate"].get("Networks", [])
        update_and_wait(web, "--network-rm", overlay)

    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()
    assert len(added) == 1
    assert not web.inspect()["Spec"]["TaskTemplate"].get("Networks")


def test_the_virtual_ip_balances_evenly(swarm: Cluster, deploy: Callable[..., Service], overlay: str) -> None:
    """Requests come from every task, which is itself an endpoint, and from every node that has the network."""
    web = deploy(replicas=3, env={"BLOCK_SECONDS": "0"}, networks=[overlay], publish={})
    (virtual,) = web.inspect()["Endpoint"]["VirtualIPs"]
    address = virtual["Addr"].partition("/")[0]
    line = ["python3", "-c", _REQUEST_REPEATEDLY, f"http://{address}:8080/", str(VIP_REQUESTS)]

    for task in web.tasks():
        node = swarm.node_of(task)
        process_id = str(task["Status"]["ContainerStatus"]["PID"])
        for client, prefix in (("task", ["nsenter", "-t", process_id, "-n"]), ("node", [])):
            result = command(node, *prefix, *line)
            assert result.status == 0, result.error
            shares = Counter(result.output.split())
            even = VIP_REQUESTS / 3
            print(f"{client} on {node.name}: {sorted(shares.values())} of {VIP_REQUESTS}")  # noqa: T201
            assert len(shares) == 3
            assert all(abs(share - even) <= even / 10 for share in shares.values()), shares
