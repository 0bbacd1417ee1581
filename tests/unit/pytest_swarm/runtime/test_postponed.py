"""A postponed wait comes before anything that could reach the cluster."""

import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.runtime import postponed


def test_another_thread_waits_before_its_first_connection() -> None:
    events = []
    postponed.postpone(lambda: events.append("wait"))

    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as pool:
        for _ in range(2):
            pool.submit(socket.create_connection, server.getsockname()).result().close()
            events.append("connected")
    postponed.cancel()

    assert events == ["wait", "connected", "connected"]


def test_a_cancelled_wait_never_runs() -> None:
    events = []
    postponed.postpone(lambda: events.append("wait"))

    postponed.cancel()
    subprocess.run(["true"], check=True)

    assert events == []
