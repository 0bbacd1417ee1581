"""Closing keep-alive connections cuts no response and changes no byte, also on a server without graceful shutdown."""

import select
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cluster.conftest import IMAGE, command_of
from tests.cluster.orchestrator.scripted_server import FRAME, RESPONSES

pytestmark = pytest.mark.cluster

BATCHES = [[b"/slow"], [b"/download"], [b"/events"], [b"/pause"], [b"/second"] * 6, [b"/socket"]]
"""The requests of a batch are pipelined."""


def is_exact(connection, sent, expected):
    connection.sendall(sent)
    with connection.makefile("rb") as stream:
        return stream.read(len(expected)) == expected


def is_served(connection, paths):
    sent = b"".join(b"GET %s HTTP/1.1\r\nHost: web\r\n\r\n" % path for path in paths)
    if not is_exact(connection, sent, b"".join(part for path in paths for _, part in RESPONSES[path])):
        return False
    frames = 70 if paths == [b"/socket"] else 0
    return all(time.sleep(0.1) or is_exact(connection, FRAME, FRAME) for _ in range(frames))


def visit(address, paths, delay, has_ended):
    """Alternate quick and long requests on one connection, and check it before each. Return the outcomes."""
    outcomes = []
    time.sleep(delay)
    while not has_ended.is_set():
        with socket.create_connection((address, 8080), 30) as connection:
            for batch in ([b"/quick"], [b"/quick"], paths):
                if select.select([connection], [], [], 0.5)[0]:
                    break
                outcomes.append((batch[0], is_served(connection, batch)))
    return outcomes


def test_long_responses_and_sessions_are_not_cut(swarm):
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode does not drain connections")
    web = swarm.deploy(f"{IMAGE}:1", name="web", command=command_of("orchestrator/scripted_server.py"))
    has_ended = threading.Event()

    with ThreadPoolExecutor(len(BATCHES) * len(swarm.nodes)) as pool:
        visits = [
            pool.submit(visit, node.address, paths, 2 * number, has_ended)
            for paths in BATCHES
            for number, node in enumerate(swarm.nodes)
        ]
        try:
            time.sleep(3)
            web.update(force=True)
            web.update(force=True)
        finally:
            has_ended.set()

    outcomes = {outcome for each in visits for outcome in each.result()}
    assert outcomes == {(path, True) for path in RESPONSES}
