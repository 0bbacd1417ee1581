"""Keep-alive connections do not delay an update while they are idle, and lose no request while they are busy."""

from __future__ import annotations

import socket
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.cluster.conftest import IMAGE

pytestmark = pytest.mark.cluster

CLIENTS = 9
IDLE_SECONDS = 6.0
"""Longer than the time after which a connection counts as idle."""
TIMEOUT_SECONDS = 60.0
RESPONSE_PAUSES = {
    "a slow request": "12",
    "an immediate first part, like an interim response": "0 4",
    "a stream that pauses": "0 3 3 3 3",
    "a stream whose pauses get longer": "0 2 3 4 7",
}


@pytest.fixture
def labels() -> dict[str, str]:
    """The service's labels."""
    return {}


@pytest.fixture
def web(swarm: Cluster, labels: dict[str, str]) -> Iterator[Service]:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode does not drain connections")
    server = (Path(__file__).parent / "pausing_server.py").read_text()
    service = swarm.deploy(f"{IMAGE}:1", name="web", command=["/usr/bin/python3", "-ISBc", server], labels=labels)
    yield service
    service.remove()


def connect(swarm: Cluster, number: int) -> socket.socket:
    return socket.create_connection((swarm.nodes[number % len(swarm.nodes)].address, 8080), TIMEOUT_SECONDS)


def send_request(connection: socket.socket, pauses: str) -> str:
    """Send a request and return the response, which is partial if the connection closes first."""
    connection.sendall(f"{pauses}\n".encode())
    received = b""
    while not received.endswith(b"\n"):
        try:
            part = connection.recv(100)
        except ConnectionError:
            break
        if not part:
            break
        received += part
    return received.decode()


def test_idle_connections_do_not_delay_an_update(swarm: Cluster, web: Service) -> None:
    seconds = {False: web.update(force=True).seconds}
    with ExitStack() as stack:
        connections = [stack.enter_context(connect(swarm, number)) for number in range(CLIENTS)]
        assert {send_request(connection, "0") for connection in connections} == {"x\n"}
        time.sleep(IDLE_SECONDS)
        seconds[True] = web.update(force=True).seconds

    print(f"seconds of an update: {seconds[False]:.1f} alone, {seconds[True]:.1f} with idle connections")  # noqa: T201
    # Other load on the machine can make the same update take up to 50 % longer.
    assert seconds[True] < 1.5 * seconds[False]


def test_slow_and_streaming_responses_are_not_truncated(swarm: Cluster, web: Service) -> None:
    with ExitStack() as stack, ThreadPoolExecutor(CLIENTS * len(RESPONSE_PAUSES)) as pool:
        in_flight = []
        for number in range(CLIENTS):
            for name, pauses in RESPONSE_PAUSES.items():
                connection = stack.enter_context(connect(swarm, number))
                # Reuse the connection immediately, as `ab -k` does.
                send_request(connection, "0")
                in_flight.append((name, pauses, pool.submit(send_request, connection, pauses)))
        web.update(force=True)
        truncated = [
            name for name, pauses, response in in_flight if response.result() != "x" * len(pauses.split()) + "\n"
        ]
    assert not truncated


@pytest.mark.parametrize("labels", [{"swarm.drain-idle": "0s"}])
def test_back_to_back_clients_that_retry_do_not_delay_an_update(swarm: Cluster, web: Service) -> None:
    """Like `ab -k`, the clients retry a request if a keep-alive connection closes without a response."""
    baseline = web.update(force=True).seconds
    stop = threading.Event()

    def run_client(number: int) -> list[str]:
        responses: list[str] = []
        while not stop.is_set():
            with connect(swarm, number) as connection:
                completed_before = len(responses)
                while not stop.is_set():
                    response = send_request(connection, "0.05")
                    if not response and len(responses) > completed_before:
                        break
                    responses.append(response)
        return responses

    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(run_client, number) for number in range(CLIENTS)]
        try:
            seconds = web.update(force=True).seconds
        finally:
            stop.set()
    responses = Counter(response for client in clients for response in client.result())

    print(f"seconds of an update: {baseline:.1f} alone, {seconds:.1f} with busy connections; {responses}")  # noqa: T201
    assert responses.keys() == {"x\n"}
    assert seconds < 2 * baseline + 3
