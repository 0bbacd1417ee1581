"""What a request to a published port costs: through the mesh, the HTTP ingress, and on a host port."""

from __future__ import annotations

import contextlib
import re
import resource
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from tests.benchmarks.one_service import mode, template, until_running, usage, wait_gone
from tests.benchmarks.result_log import ResultLog

pytestmark = [
    pytest.mark.benchmark,
    pytest.mark.timeout(600),
]

ROUNDS = 3
LOAD_SECONDS = 4
CONNECTIONS = 16
SERVICES = 200
SETTLE_SECONDS = 2.0  # nodes follow a change in less than one


def test_published_ports(swarm: Cluster, result_log: ResultLog) -> None:
    """Compare the mesh and the HTTP ingress with a host port, using wrk with keep-alive connections."""
    wrk = shutil.which("wrk")
    if wrk is None:
        pytest.skip("wrk is missing: apt-get install wrk")
    worker, entry = swarm.nodes[-1], swarm.nodes[0]
    routes = {"host port": (worker, 8082)}
    with contextlib.ExitStack() as stack:
        stack.enter_context(service(swarm, "direct", worker, 8082, "host"))
        stack.enter_context(service(swarm, "mesh", worker, 8081, "ingress"))
        routes |= {"mesh, task on the node": (worker, 8081), "mesh, task on another node": (entry, 8081)}
        if swarm.engine.name == "orchestrator":
            stack.enter_context(service(swarm, "http", worker, 8083, "ingress", HTTP))
            stack.enter_context(service(swarm, "safe", worker, 8084, "ingress", HTTP | {"swarm.ingress.retry": "safe"}))
            stack.enter_context(
                service(swarm, "reuse", worker, 8085, "ingress", HTTP | {"swarm.ingress.reuse": "safe"})
            )
            both = HTTP | {"swarm.ingress.reuse": "safe", "swarm.ingress.retry": "safe"}
            stack.enter_context(service(swarm, "both", worker, 8086, "ingress", both))
            routes |= {
                "HTTP ingress, task on the node": (worker, 8083),
                "HTTP ingress, task on another node": (entry, 8083),
                "HTTP ingress, task on the node, retry=safe": (worker, 8084),
                "HTTP ingress, task on the node, reuse=safe": (worker, 8085),
                "HTTP ingress, task on another node, reuse=safe": (entry, 8085),
                "HTTP ingress, task on the node, reuse=safe, retry=safe": (worker, 8086),
                "HTTP ingress, task on another node, reuse=safe, retry=safe": (entry, 8086),
            }
        runs: dict[str, list[Measured]] = {route: [] for route in routes}
        # Interleave the routes, so that other load on the machine affects all equally.
        for _ in range(ROUNDS):
            for route, (node, port) in routes.items():
                runs[route].append(measure(swarm, wrk, f"http://{node.address}:{port}/"))
    for route, measured in runs.items():
        figures = {name: [getattr(each, name) for each in measured] for name in Measured._fields}
        result_log.add("ports", {"engine": swarm.engine.name, "way": route, **figures})


HTTP = {"swarm.ingress": "http"}


@contextlib.contextmanager
def service(
    swarm: Cluster, name: str, node: Node, port: int, publish_mode: str, labels: Mapping[str, str] | None = None
) -> Iterator[None]:
    """Run one task that responds immediately on this node."""
    spec = template(1)
    spec["ContainerSpec"]["Env"] = ["BLOCK_SECONDS=0"]
    spec["Placement"] = {"Constraints": [f"node.hostname=={node.name}"]}
    ports = [{"Protocol": "tcp", "TargetPort": 8080, "PublishedPort": port, "PublishMode": publish_mode}]
    began = time.monotonic()
    made = swarm.api.create_service(spec, name=name, labels=labels, mode=mode(1), endpoint_spec={"Ports": ports})["ID"]
    try:
        until_running(swarm, made, 1, began)
        yield
    finally:
        swarm.api.remove_service(made)
        wait_gone(swarm, made)


class Measured(NamedTuple):
    """The results of a few seconds of load."""

    rate: float
    """Requests per second."""
    tail_ms: float
    """The 99th percentile."""
    cpu_us: float
    """CPU time of the client and all nodes for each request."""


def measure(swarm: Cluster, wrk: str, url: str) -> Measured:
    """Send `LOAD_SECONDS` of load."""
    command = [wrk, "-t1", f"-c{CONNECTIONS}", f"-d{LOAD_SECONDS}s", "--latency", url]
    before = cpu_microseconds(swarm)
    output = subprocess.run(command, check=True, capture_output=True, text=True, timeout=60).stdout
    spent = cpu_microseconds(swarm) - before
    rate, tail = re.search(r"Requests/sec:\s+([\d.]+)", output), re.search(r"99%\s+([\d.]+)(us|ms|s)", output)
    count = re.search(r"(\d+) requests in", output)
    assert rate is not None, output
    assert tail is not None, output
    assert count is not None, output
    assert "Non-2xx" not in output, output
    assert "Socket errors" not in output, output
    tail_ms = float(tail[1]) * {"us": 0.001, "ms": 1.0, "s": 1000.0}[tail[2]]
    return Measured(float(rate[1]), tail_ms, spent / int(count[1]))


def cpu_microseconds(swarm: Cluster) -> float:
    """The CPU time of all nodes and of the finished clients, without other programs on this machine."""
    clients = resource.getrusage(resource.RUSAGE_CHILDREN)
    nodes: list[dict[str, Any]] = [node.container.stats(stream=False, one_shot=True) for node in swarm.nodes]
    nanoseconds: int = sum(each["cpu_stats"]["cpu_usage"]["total_usage"] for each in nodes)
    return 1e6 * (clients.ru_utime + clients.ru_stime) + nanoseconds / 1000


def test_memory_of_the_http_ingress(swarm: Cluster, record_cost: Callable[..., None]) -> None:
    """A node's memory usage for `SERVICES` services. The mesh has no process of its own."""
    if swarm.engine.name != "orchestrator":
        pytest.skip("there is no HTTP ingress")
    made: list[str] = []
    try:
        for number in range(SERVICES):
            ports = {"Ports": [{"Protocol": "tcp", "TargetPort": 8080, "PublishedPort": 20_000 + number}]}
            # Without tasks: haproxy needs some 5 kB for each.
            made.append(
                swarm.api.create_service(
                    template(1), name=f"port-{number}", labels=HTTP, mode=mode(0), endpoint_spec=ports
                )["ID"]
            )
        time.sleep(SETTLE_SECONDS)
        memory = [usage(node, "haproxy")[0] / 2**20 for node in swarm.nodes]
    finally:
        for service_id in made:
            swarm.api.remove_service(service_id)
    record_cost(f"memory of haproxy, {SERVICES} services", "MiB", memory, "by node, managers first")
