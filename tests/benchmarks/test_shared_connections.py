"""The effect of the HTTP ingress's connection reuse on servers that do not expect it."""

from __future__ import annotations

import http.client
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_swarm.cluster.local import Cluster
from tests.benchmarks.result_log import ResultLog
from tests.cluster.conftest import IMAGE, command_of

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(600)]

CLIENTS = 10
SECONDS = 5.0
TIMEOUT_SECONDS = 60.0

SERVERS: Mapping[str, Mapping[str, str]] = {
    "closes without `Connection: close`": {"CLOSES": "1"},
    "4 connections at a time": {"SLOTS": "4"},
    "one connection at a time": {"SLOTS": "1"},
}
"""The environment of `counting_server.py`."""
VARIANTS: Mapping[str, Mapping[str, str]] = {
    "own connections": {},
    "reuse=safe": {"swarm.ingress.reuse": "safe"},
    "reuse=safe, retry=safe": {"swarm.ingress.reuse": "safe", "swarm.ingress.retry": "safe"},
}


@pytest.mark.parametrize("variant", VARIANTS)
@pytest.mark.parametrize("server", SERVERS)
def test_shared_connections(swarm: Cluster, result_log: ResultLog, server: str, variant: str) -> None:
    """Keep-alive clients send the next request immediately after each response."""
    if swarm.engine.name == "docker":
        pytest.skip("there is no HTTP ingress")
    command = command_of("counting_server.py")
    labels = {"swarm.ingress": "http", **VARIANTS[variant]}
    swarm.deploy(f"{IMAGE}:1", name="web", command=command, replicas=1, env=dict(SERVERS[server]), labels=labels)
    deadline = time.monotonic() + SECONDS
    with ThreadPoolExecutor(CLIENTS) as pool:
        counts = list(pool.map(lambda _: send_until(deadline, swarm.nodes[0].address), range(CLIENTS)))
    succeeded, lost = (sum(each) for each in zip(*counts, strict=True))
    row = {"engine": swarm.engine.name, "server": server, "way": variant, "answered": succeeded, "lost": lost}
    result_log.add("shared", row)


def send_until(deadline: float, address: str) -> tuple[int, int]:
    """The (successful, lost) requests of one client, which never retries."""
    succeeded = lost = 0
    connection = http.client.HTTPConnection(address, 8080, timeout=TIMEOUT_SECONDS)
    while time.monotonic() < deadline:
        try:
            connection.request("GET", "/")
            response = connection.getresponse()
            response.read()
        except (OSError, http.client.HTTPException):
            lost += 1
            connection.close()
        else:
            succeeded += response.status == http.client.OK
            lost += response.status != http.client.OK
    connection.close()
    return succeeded, lost
