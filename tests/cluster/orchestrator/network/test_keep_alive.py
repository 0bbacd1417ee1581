"""A draining task's keep-alive connections on a real kernel: where they are closed, and what their clients see."""

import contextlib
import select
import socket
import subprocess
import sys
import time

import pytest

from orchestrator.network.balancing.connections import NamespaceConnections
from tests.cluster.orchestrator.network.namespaces import in_namespace
from tests.cluster.orchestrator.network.rig import missing_for_rig

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)

PORT = 84
SERVER = f"""
import socket, threading, time
def serve(connection):
    for line in connection.makefile("rb"):
        if line.startswith(b"GET"):
            size = int(line.split()[1][1:])
        elif line == b"\\r\\n":
            connection.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n" % size)
            time.sleep(0.03)
            connection.sendall(b"x" * size)
listener = socket.create_server(("", {PORT}))
print(flush=True)
while True:
    threading.Thread(target=serve, args=listener.accept()[:1]).start()
"""


class DrainingTask:
    def __init__(self, node, process_id, address):
        self._node, self._process_id = node, process_id
        self._connections = NamespaceConnections()
        self.client = in_namespace(node.name, lambda: socket.create_connection((address, PORT), 5))

    def drain(self, *, is_balanced=True):
        draining = self._connections.drain(self._process_id, 5.0, frozenset(), lambda _: is_balanced)
        return self._node.submit(draining).result(10)

    def end(self):
        async def end_drain():
            self._connections.end_drain(self._process_id)

        self._node.submit(end_drain()).result(10)

    def get(self, size, times=1):
        expected = (b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + b"x" * size) * times
        self.client.sendall(b"GET /%d HTTP/1.1\r\nHost: web\r\n\r\n" % size * times)
        with self.client.makefile("rb") as stream:
            assert stream.read(len(expected)) == expected

    @property
    def is_closed(self):
        return bool(select.select([self.client], [], [], 0)[0])


@pytest.fixture
def task(cluster):
    server = cluster.tasks[0]
    command = ["ip", "netns", "exec", server.namespace, sys.executable, "-c", SERVER]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process, contextlib.ExitStack() as stack:
        stack.callback(process.kill)
        process.stdout.readline()
        task = DrainingTask(cluster.nodes[0], process.pid, server.endpoint.address)
        stack.enter_context(task.client)
        stack.callback(task.end)
        task.get(1)
        time.sleep(0.1)
        yield task


@pytest.mark.parametrize(("size", "times"), [(1, 1), (1, 5), (20_000_000, 1)], ids=["small", "pipelined", "large"])
def test_a_pausing_client_gets_its_whole_response_and_the_close(task, size, times):
    assert task.drain().in_flight == 1

    task.get(size, times)

    assert task.is_closed or size > 1  # a full congestion window delays the FIN
    assert task.client.recv(1) == b""
    time.sleep(0.1)
    assert task.drain().in_flight == 0


def test_a_direct_client_keeps_its_connection(task):
    task.drain(is_balanced=False)

    task.get(1)

    assert not task.is_closed


def test_connections_work_after_the_daemon_has_left_their_path(task):
    task.drain()
    task.end()

    task.get(1)

    assert not task.is_closed
