"""A draining task's keep-alive connections on a real kernel. TIMES is the number of replacements on each link."""

import contextlib
import http.client
import os
import random
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from msgspec.structs import replace
from pyroute2.netns import setns

from orchestrator.model.service import PortConfig
from orchestrator.model.zero_loss import DrainReport
from orchestrator.network.balancing.connections import NamespaceConnections
from tests.cluster.orchestrator.network.namespaces import in_namespace, run
from tests.cluster.orchestrator.network.rig import PUBLISHED_PORT, eventually, missing_for_rig
from tests.cluster.orchestrator.network.slow_link import NEAR, slow_link

MISSING = missing_for_rig()
pytestmark = pytest.mark.skipif(bool(MISSING), reason=MISSING)

TIMES = int(os.environ.get("TIMES", "1"))
PORT = 84
DECOY = b"HTTP/1.1 200 OK\r\nConnection: keep-alive\r\n\r\n"
SERVER = f"""
import http.server, time
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_POST(self):
        body = {DECOY} * int(self.rfile.read(int(self.headers["Content-Length"])))
        time.sleep(0.03)
        date = "" if self.path == "/bare" else "Date: %s\\r\\n" % self.date_time_string()
        head = ("HTTP/1.1 200 OK\\r\\n%sContent-Length: %d\\r\\n\\r\\n" % (date, len(body))).encode()
        for part in [head, body] if self.path == "/apart" else [head + body]:
            self.wfile.write(part)
http.server.ThreadingHTTPServer.request_queue_size = 64
server = http.server.ThreadingHTTPServer(("", {PORT}), Handler)
print(flush=True)
server.serve_forever()
"""


class Task:
    """A server without a graceful shutdown, and the agent's part in its drain."""

    def __init__(self, cluster, member):
        self.member, self._node = member, cluster.nodes[0]
        self._connections = NamespaceConnections()
        command = ["ip", "netns", "exec", member.namespace, sys.executable, "-c", SERVER]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE)
        self._process.stdout.readline()

    def drain(self, *, is_balanced=True):
        draining = self._connections.drain(self._process.pid, 5.0, frozenset(), lambda _: is_balanced)
        return self._node.submit(draining).result(10)

    def end_drain(self):
        async def end():
            return self._connections.end_drain(self._process.pid)

        return self._node.submit(end()).result(10)

    def close(self):
        self.end_drain()
        with self._process:
            self._process.kill()
        # Unlike a container's namespace, this one is used again.
        in_namespace(self.member.namespace, lambda: run("iptables", "-t", "mangle", "-F"))


def post(client, path="/", decoys=1):
    """Return the response's header `Connection`. `http.client` neither checks a connection nor retries."""
    client.request("POST", path, str(decoys))
    with client.getresponse() as response:
        assert response.read() == DECOY * decoys
        return response.getheader("Connection", "").strip()


@pytest.fixture
def task(cluster):
    with contextlib.closing(Task(cluster, cluster.tasks[0])) as task:
        yield task


@pytest.fixture
def client(cluster, task):
    with contextlib.closing(http.client.HTTPConnection(task.member.endpoint.address, PORT, timeout=5)) as client:
        in_namespace(cluster.nodes[0].name, client.connect)
        post(client)
        yield client


@pytest.mark.parametrize("decoys", [1, 400_000], ids=["small", "large"])
def test_the_next_response_announces_the_close(task, client, decoys):
    assert task.drain().in_flight == 1

    assert post(client, decoys=decoys) == "close"

    assert eventually(lambda: task.drain().in_flight == 0)
    assert task.end_drain() == DrainReport(announced=1)


def test_a_retransmitted_response_announces_the_close(cluster, task, client):
    rule = f"INPUT -p tcp --sport {PORT} -m length --length 100: -j DROP".split()
    in_namespace(cluster.nodes[0].name, lambda: run("iptables", "-I", *rule))
    restore = threading.Timer(0.3, in_namespace, (cluster.nodes[0].name, lambda: run("iptables", "-D", *rule)))
    task.drain()
    restore.start()

    assert post(client) == "close"
    restore.join()


def test_a_connection_without_a_line_to_overwrite_stays_open_and_is_reported(task, client):
    task.drain()

    assert eventually(lambda: not post(client, "/bare") and task.drain().has_never_idle)
    assert task.end_drain() == DrainReport(busy=1)


def test_a_direct_client_keeps_its_connection(task, client):
    task.drain(is_balanced=False)

    assert not post(client)


def test_connections_work_after_the_daemon_has_left_their_path(task, client):
    task.drain()
    task.end_drain()

    assert not post(client)


def balance(cluster, serving, *draining):
    for node in cluster.nodes:
        configuration = cluster.configuration(node, [serving.member], [task.member for task in draining])
        service = replace(configuration.services[0], ports=(PortConfig(PORT, PUBLISHED_PORT),))
        node.apply(replace(configuration, services=(service,)))


@contextlib.contextmanager
def users(namespace, decoys):
    """Send requests in pairs, singly and without a pause. Yields the clients' counts; a loss raises afterwards."""
    has_ended = threading.Event()
    habits = [(path, *habit) for path in ("/", "/apart") for habit in [(2, 0.3), (1, 0.3), (1, 0.0)]]
    counts = [0] * len(habits)

    def use(number, path, requests, pause):
        draw = random.Random(number)
        with contextlib.closing(http.client.HTTPConnection(NEAR, PUBLISHED_PORT, timeout=60)) as client:
            while not has_ended.wait(draw.uniform(0, pause)):
                for _ in range(requests):
                    post(client, path, decoys)
                    counts[number] += 1

    with ThreadPoolExecutor(len(habits), initializer=setns, initargs=(namespace,)) as pool:
        results = [pool.submit(use, number, *habit) for number, habit in enumerate(habits)]
        try:
            yield counts
        finally:
            has_ended.set()
            for result in results:
                result.result()


def await_responses(counts):
    before = list(counts)
    assert eventually(lambda: all(now > then for now, then in zip(counts, before, strict=True)))


@pytest.mark.timeout(60 * TIMES)
@pytest.mark.parametrize(
    ("round_trip", "loss", "size"),
    [(0.02, 0.0, 100), (0.0, 0.02, 60_000), (0.0, 0.0, 1_000_000), (0.02, 0.02, 100)],
    ids=["20 ms", "2 % lost", "1 MB", "20 ms and 2 % lost"],
)
def test_a_server_without_a_graceful_shutdown_is_replaced_without_a_loss(cluster, round_trip, loss, size):
    with contextlib.ExitStack() as stack:
        old = stack.enter_context(contextlib.closing(Task(cluster, cluster.tasks[0])))
        balance(cluster, old)
        stack.enter_context(slow_link(cluster.nodes[0].name, cluster.client, round_trip, loss))
        new_tasks = stack.enter_context(contextlib.ExitStack())
        counts = stack.enter_context(users(cluster.client, size // len(DECOY)))
        for number in range(1, TIMES + 1):
            new = new_tasks.enter_context(contextlib.closing(Task(cluster, cluster.tasks[number % 2])))
            await_responses(counts)
            balance(cluster, new, old)
            began = time.monotonic()
            assert eventually(lambda task=old: task.drain().in_flight == 0)
            assert old.end_drain() == DrainReport(announced=len(counts))
            print(f"drained in {time.monotonic() - began:.2f} s, after {sum(counts)} requests")  # noqa: T201
            old.close()
            old = new
        await_responses(counts)
