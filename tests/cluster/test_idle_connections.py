"""Connections that clients keep: they do not delay an update while nothing happens, and lose nothing while it does."""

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

from pytest_swarm.cluster.service import Service
from pytest_swarm.providers.local import Cluster
from tests.cluster.conftest import IMAGE

pytestmark = pytest.mark.cluster

CLIENTS = 9
IDLE_SECONDS = 6.0
"""Longer than a connection must be silent to be idle."""
PATIENCE_SECONDS = 60.0
ANSWERS = {
    "a request that takes long": "12",
    "a first part at once, as interim answers are": "0 4",
    "a stream that pauses": "0 3 3 3 3",
    "a stream whose pauses get longer": "0 2 3 4 7",
}


@pytest.fixture
def labels() -> dict[str, str]:
    """Those of the service."""
    return {}


@pytest.fixture
def web(swarm: Cluster, labels: dict[str, str]) -> Iterator[Service]:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode does not look at connections")
    server = (Path(__file__).parent / "pausing_server.py").read_text()
    service = swarm.deploy(f"{IMAGE}:1", name="web", command=["/usr/bin/python3", "-ISBc", server], labels=labels)
    yield service
    service.remove()


def connect(swarm: Cluster, number: int) -> socket.socket:
    return socket.create_connection((swarm.nodes[number % len(swarm.nodes)].address, 8080), PATIENCE_SECONDS)


def ask(connection: socket.socket, pauses: str) -> str:
    """The answer, or what there was of it when the connection ended."""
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


def test_idle_connections_cost_no_time(swarm: Cluster, web: Service) -> None:
    seconds = {False: web.update(force=True).seconds}
    with ExitStack() as stack:
        kept = [stack.enter_context(connect(swarm, number)) for number in range(CLIENTS)]
        assert {ask(connection, "0") for connection in kept} == {"x\n"}
        time.sleep(IDLE_SECONDS)
        seconds[True] = web.update(force=True).seconds

    print(f"seconds of an update: {seconds[False]:.1f} alone, {seconds[True]:.1f} with idle connections")  # noqa: T201
    # The machine's own work makes the same update take up to half as long again.
    assert seconds[True] < 1.5 * seconds[False]


def test_answers_that_take_long_or_pause_are_whole(swarm: Cluster, web: Service) -> None:
    with ExitStack() as stack, ThreadPoolExecutor(CLIENTS * len(ANSWERS)) as pool:
        asked = []
        for number in range(CLIENTS):
            for name, pauses in ANSWERS.items():
                connection = stack.enter_context(connect(swarm, number))
                # On a connection that was used before, and at once, as `ab -k` does.
                ask(connection, "0")
                asked.append((name, pauses, pool.submit(ask, connection, pauses)))
        web.update(force=True)
        cut_off = [name for name, pauses, answer in asked if answer.result() != "x" * len(pauses.split()) + "\n"]
    assert not cut_off


@pytest.mark.parametrize("labels", [{"swarm.drain-idle": "0s"}])
def test_clients_that_ask_again_at_once_and_repeat_delay_no_update(swarm: Cluster, web: Service) -> None:
    """As `ab -k` does: it repeats what it sent on a kept connection that was closed without an answer."""
    alone = web.update(force=True).seconds
    is_over = threading.Event()

    def visit(number: int) -> list[str]:
        answers: list[str] = []
        while not is_over.is_set():
            with connect(swarm, number) as connection:
                asked = len(answers)
                while not is_over.is_set():
                    answer = ask(connection, "0.05")
                    if not answer and len(answers) > asked:
                        break
                    answers.append(answer)
        return answers

    with ThreadPoolExecutor(CLIENTS) as pool:
        visitors = [pool.submit(visit, number) for number in range(CLIENTS)]
        try:
            seconds = web.update(force=True).seconds
        finally:
            is_over.set()
    answers = Counter(answer for visitor in visitors for answer in visitor.result())

    print(f"seconds of an update: {alone:.1f} alone, {seconds:.1f} with busy connections; {answers}")  # noqa: T201
    assert answers.keys() == {"x\n"}
    assert seconds < 2 * alone + 3
