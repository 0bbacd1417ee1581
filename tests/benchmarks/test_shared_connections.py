"""What the HTTP ingress's shared connections do to servers that do not expect them."""

from __future__ import annotations

import http.client
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_swarm.providers.local import Cluster
from tests.benchmarks.book import Book
from tests.cluster.conftest import IMAGE, command_of

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(600)]

CLIENTS = 10
SECONDS = 5.0
PATIENCE_SECONDS = 60.0

SERVERS: Mapping[str, Mapping[str, str]] = {
    "closes after each answer without a word": {"CLOSES": "1"},
    "4 connections at a time": {"SLOTS": "4"},
    "one connection at a time": {"SLOTS": "1"},
}
"""The environment of `counting_server.py`."""
WAYS: Mapping[str, Mapping[str, str]] = {
    "own connections": {},
    "reuse=safe": {"swarm.ingress.reuse": "safe"},
    "reuse=safe, retry=safe": {"swarm.ingress.reuse": "safe", "swarm.ingress.retry": "safe"},
}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("server", SERVERS)
def test_shared_connections(swarm: Cluster, book: Book, server: str, way: str) -> None:
    """Clients that keep their connections, and send the next request right after each answer."""
    if swarm.engine.name == "docker":
        pytest.skip("there is no HTTP ingress")
    command = command_of("counting_server.py")
    labels = {"swarm.ingress": "http", **WAYS[way]}
    swarm.deploy(f"{IMAGE}:1", name="web", command=command, replicas=1, env=dict(SERVERS[server]), labels=labels)
    ends = time.monotonic() + SECONDS
    with ThreadPoolExecutor(CLIENTS) as pool:
        counts = list(pool.map(lambda _: ask_until(ends, swarm.nodes[0].address), range(CLIENTS)))
    answered, lost = (sum(each) for each in zip(*counts, strict=True))
    row = {"engine": swarm.engine.name, "server": server, "way": way, "answered": answered, "lost": lost}
    book.add("shared", row)


def ask_until(ends: float, address: str) -> tuple[int, int]:
    """(answered, lost) requests of one client, which repeats none."""
    answered = lost = 0
    connection = http.client.HTTPConnection(address, 8080, timeout=PATIENCE_SECONDS)
    while time.monotonic() < ends:
        try:
            connection.request("GET", "/")
            answer = connection.getresponse()
            answer.read()
        except (OSError, http.client.HTTPException):
            lost += 1
            connection.close()
        else:
            answered += answer.status == http.client.OK
            lost += answer.status != http.client.OK
    connection.close()
    return answered, lost
