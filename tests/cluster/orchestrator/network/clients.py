"""Clients on the rig's network that send requests to its tasks continuously."""

import collections
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from pyroute2.netns import setns

from tests.cluster.orchestrator.network.rig import CONNECT_DEADLINE_S, PUBLISHED_PORT, read_all

CLIENTS = 8


def query_task_here(address: str, port: int = PUBLISHED_PORT) -> str:
    """Connect from the current thread's namespace and return the ID of the task that responds."""
    with socket.socket() as client:
        client.settimeout(CONNECT_DEADLINE_S)
        client.connect((address, port))
        client.sendall(b"who")
        return read_all(client)


class Clients:
    """`CLIENTS` clients in a namespace, which send requests on new connections until the `with` block ends."""

    def __init__(self, namespace: str, address: str, port: int = PUBLISHED_PORT) -> None:
        self._namespace = namespace
        self._target = (address, port)
        self._ended = threading.Event()
        self.outcomes: collections.Counter[str] = collections.Counter()
        """The number of responses by task ID, and of failures by error."""
        self.slowest = 0.0
        self.last_from: dict[str, float] = {}
        """The time of each task's last response."""

    def __enter__(self) -> "Clients":
        self._pool = ThreadPoolExecutor(CLIENTS, initializer=setns, initargs=(self._namespace,))
        self._futures = [self._pool.submit(self._run) for _ in range(CLIENTS)]
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._pool.shutdown()
        for future in self._futures:
            future.result()

    def _run(self) -> None:
        while not self._ended.wait(0.02):
            began = time.monotonic()
            outcome = self._send()
            self.outcomes[outcome] += 1
            self.last_from[outcome] = time.monotonic()
            self.slowest = max(self.slowest, time.monotonic() - began)

    def _send(self) -> str:
        try:
            return query_task_here(*self._target)
        except OSError as error:
            return repr(error)
