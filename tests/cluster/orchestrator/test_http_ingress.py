"""The HTTP ingress: clients use keep-alive connections, tasks exit immediately on SIGTERM, and no request is lost."""

from __future__ import annotations

import socket
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import begin_update, recorded_operation, succeed
from tests.cluster.conftest import COMMAND, IMAGE, NEXT_IMAGE, QUICK, command_of
from tests.cluster.losses import assert_nothing_lost

pytestmark = pytest.mark.cluster

USERS = 10
RESTART_SECONDS = 30.0
PAUSE_SECONDS = 61.0
"""Longer than proxies wait by default."""
BODY_BYTES = 200_000_000
# The key is the example of RFC 6455.
HANDSHAKE = (
    b"GET / HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
)
HTTP = {"swarm.ingress": "http"}


@pytest.fixture(autouse=True)
def _requires_swarmd(swarm: Cluster) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode ignores the label")


@pytest.mark.parametrize(
    ("labels", "order"),
    [
        pytest.param({}, "stop-first", marks=pytest.mark.weekly),
        ({}, "start-first"),
        pytest.param({"swarm.ingress.reuse": "safe"}, "stop-first", marks=pytest.mark.weekly),
        ({"swarm.ingress.reuse": "safe"}, "start-first"),
    ],
    ids=lambda value: value if isinstance(value, str) else "shared connections" if value else "own connections",
)
def test_an_update_loses_nothing_with_keep_alive_connections(
    swarm: Cluster, deploy: Callable[..., Service], load: Load, labels: dict[str, str], order: str
) -> None:
    web = deploy(replicas=3, order=order, env=QUICK, labels=HTTP | labels)
    for node in swarm.nodes:
        # A node opens its first HTTP port only once haproxy has started, which may be after the tasks.
        wait_until(partial(responds, node.address), what="a response at the published port", timeout=60)

    with load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as run:
        web.update(image=NEXT_IMAGE)

    assert_nothing_lost(run)


def scale_up_and_down(swarm: Cluster, web: Service) -> None:
    web.scale(6)
    web.scale(2)


def drain_a_node(swarm: Cluster, web: Service) -> None:
    swarm.drain(web.nodes()[-1])


def roll_back(swarm: Cluster, web: Service) -> None:
    web.update(image=NEXT_IMAGE)
    web.rollback()


@pytest.mark.parametrize("change", [scale_up_and_down, drain_a_node, roll_back])
def test_other_changes_lose_nothing_with_keep_alive_connections(
    swarm: Cluster, deploy: Callable[..., Service], load: Load, change: Callable[[Cluster, Service], None]
) -> None:
    web = deploy(replicas=3, env=QUICK, labels=HTTP)

    with load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as run:
        change(swarm, web)

    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


def test_two_services_updated_all_at_once_lose_nothing(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    """With `--update-parallelism 0`, so for a moment neither service has a task."""
    settings = {"replicas": 3, "parallelism": 0, "env": QUICK, "labels": HTTP}
    web = deploy(**settings)
    api = swarm.deploy(f"{IMAGE}:1", name="api", command=COMMAND, publish={8081: 8080}, **settings)

    with (
        load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as web_run,
        load(api, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as api_run,
    ):
        for service in (web, api):
            begin_update(swarm.leader, service.name, "--image", NEXT_IMAGE)
        for service in (web, api):
            service.wait_converged(NEXT_IMAGE)

    for run in (web_run, api_run):
        assert_nothing_lost(run)


def test_an_update_does_not_wait_for_keep_alive_connections(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env=QUICK, labels=HTTP)
    seconds: dict[bool, list[float]] = {False: [], True: []}

    for keep_alive in (False, True, False, True):
        with load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=keep_alive) as run:
            seconds[keep_alive].append(web.update(force=True).seconds)
        assert run.lost == 0, run.explain()

    print(f"seconds of an update: {seconds[False]} with new connections, {seconds[True]} with keep-alive")  # noqa: T201
    # Other load on the machine can make the same update take up to 50 % longer.
    assert min(seconds[True]) < 1.5 * min(seconds[False]), seconds


def test_a_restart_of_the_leader_loses_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env=QUICK, labels=HTTP)

    with (
        load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as run,
        recorded_operation(swarm, "docker service update"),
    ):
        begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE)
        fault = swarm.kill_swarmd(swarm.leader)
        swarm.wait_for_leader()
        fault.heal()
        web.wait_converged(NEXT_IMAGE)

    assert_nothing_lost(run)


@pytest.mark.parametrize(
    ("labels", "lost"),
    [
        # One request of each user was in flight.
        pytest.param({}, range(1, USERS + 1), id="no-retry", marks=pytest.mark.loss_budget(lost=USERS)),
        pytest.param({"swarm.ingress.retry": "safe"}, range(1), id="retry-if-safe"),
    ],
)
def test_a_killed_task_loses_only_requests_that_cannot_be_retried(
    swarm: Cluster, deploy: Callable[..., Service], load: Load, labels: dict[str, str], lost: range
) -> None:
    # Each request takes a second: one that completes at the moment of the kill would be missing from the task's log.
    web = deploy(replicas=1, labels=HTTP | labels)
    (name,) = web.nodes()
    node = next(each for each in swarm.nodes if each.name == name)

    with (
        load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as run,
        recorded_operation(swarm, "kill"),
    ):
        (container,) = succeed(node, "ps", "--quiet", "--filter", f"label={SERVICE_LABEL}").split()
        succeed(node, "kill", container)
        web.wait_converged()

    assert run.lost in lost, run.explain()
    assert run.duplicates == 0, run.explain()


def test_requests_wait_while_a_single_task_is_replaced(
    deploy: Callable[..., Service], load: Load, record_property: Callable[[str, object], None]
) -> None:
    web = deploy(replicas=1, order="stop-first", env=QUICK, labels=HTTP)

    with load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as run:
        web.update(image=NEXT_IMAGE)

    longest = max(entry.record.seconds for entry in run.ledger.entries)
    record_property("longest_wait_seconds", longest)
    print(f"maximum latency: {longest:.2f} s")  # noqa: T201
    assert_nothing_lost(run)


def test_the_response_reports_how_long_the_request_was_held(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    web = deploy(replicas=1, env={"BLOCK_SECONDS": "0"}, labels=HTTP)

    def timed_request() -> tuple[float, str | None]:
        began = time.monotonic()
        with urllib.request.urlopen(f"http://{swarm.leader.address}:8080/", timeout=60) as response:
            return time.monotonic() - began, response.headers["Server-Timing"]

    assert timed_request()[1] is None
    web.scale(0)
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(timed_request)
        web.scale(1)
        seconds, timing = held.result()
    assert timing is not None
    assert float(timing.removeprefix("held;dur=")) / 1000 == pytest.approx(seconds, abs=0.5)


def test_http_features_pass_through(swarm: Cluster) -> None:
    """With the retry label, each request passes through haproxy twice."""
    labels = HTTP | {"swarm.ingress.retry": "safe"}
    swarm.deploy(f"{IMAGE}:1", name="web", command=command_of("plain_server.py"), labels=labels)
    entry = swarm.nodes[0]

    def curl(path: str, *options: str) -> str:
        url = f"http://{entry.address}:8080{path}"
        return entry.run_command(["curl", "--silent", "--show-error", "--fail", "--max-time", "120", *options, url])

    assert curl("/5", "--http2-prior-knowledge", "--output", "/dev/null", "--write-out", "%{http_version}") == "2"
    long_header = "x" * 32_000
    assert int(curl("/received", "--header", f"X-Long: {long_header}").split()[0]) > len(long_header)
    assert curl("/received", *(word for number in range(200) for word in ("--header", f"X-{number}: 1"))).split()[0]
    assert curl("/received?name=é").split()[0]
    entry.run_command(["truncate", "--size", str(BODY_BYTES), "/tmp/body"])
    assert int(curl("/received", "--upload-file", "/tmp/body").split()[1]) == BODY_BYTES
    assert int(curl(f"/{BODY_BYTES}", "--output", "/dev/null", "--write-out", "%{size_download}")) == BODY_BYTES
    first, last = curl("/stream", "--output", "/dev/null", "--write-out", "%{time_starttransfer} %{time_total}").split()
    assert float(last) - float(first) > 0.5
    with socket.create_connection((entry.address, 8080), timeout=60) as connection:
        connection.sendall(HANDSHAKE)
        response = b""
        while b"\r\n\r\n" not in response:
            response += connection.recv(1000)
        assert response.startswith(b"HTTP/1.1 101 ")
        for message in (b"one", b"another"):
            connection.sendall(message)
            assert connection.recv(1000) == message


REQUESTS_PER_CLIENT = 50
CLIENTS = 5
"""Clients run in sequence. The connections that one leaves behind must not prevent reuse by the next ones."""
REUSE = HTTP | {"swarm.ingress.reuse": "safe"}
REUSE_AND_RETRY = REUSE | {"swarm.ingress.retry": "safe"}


def send_requests(address: str, head: str) -> list[bytes]:
    """Send requests on one connection, and return the last bytes of each response."""
    responses: list[bytes] = []
    with socket.create_connection((address, 8080), timeout=60) as connection:
        for _ in range(REQUESTS_PER_CLIENT):
            connection.sendall(f"{head}Host: web\r\n\r\n".encode())
            responses.append(connection.recv(1000)[-6:])
    return responses


@pytest.mark.parametrize(
    ("labels", "head", "is_shared"),
    [
        pytest.param(REUSE, "GET / HTTP/1.1\r\n", True, id="safe"),
        pytest.param(REUSE_AND_RETRY, "GET / HTTP/1.1\r\n", True, id="safe with retry"),
        pytest.param(REUSE, "POST / HTTP/1.1\r\nContent-Length: 0\r\n", False, id="not safe"),
        pytest.param(REUSE, "GET / HTTP/1.1\r\nContent-Length : 0\r\n", False, id="perhaps with a body"),
    ],
)
def test_only_safe_requests_share_connections(
    swarm: Cluster, labels: dict[str, str], head: str, is_shared: bool
) -> None:
    # Each task would count from 0.
    swarm.deploy(f"{IMAGE}:1", name="web", command=command_of("counting_server.py"), replicas=1, labels=labels)

    for _ in range(CLIENTS):
        numbers = send_requests(swarm.nodes[0].address, head)
        assert (len(set(numbers)) < REQUESTS_PER_CLIENT / 2) == is_shared, numbers
        assert is_shared or len(set(numbers)) == REQUESTS_PER_CLIENT, numbers


def test_a_server_that_closes_without_notice_loses_nothing_with_retries(swarm: Cluster) -> None:
    command = command_of("counting_server.py")
    swarm.deploy(f"{IMAGE}:1", name="web", command=command, replicas=1, env={"CLOSES": "1"}, labels=REUSE_AND_RETRY)

    for _ in range(CLIENTS):
        numbers = send_requests(swarm.nodes[0].address, "GET / HTTP/1.1\r\n")
        assert all(number.isdigit() for number in numbers), numbers
        assert len(set(numbers)) == REQUESTS_PER_CLIENT, "the server did not close its connections"


def test_slow_clients_do_not_time_out(swarm: Cluster) -> None:
    """Browsers connect before they have a request, and people pause downloads and uploads."""
    swarm.deploy(f"{IMAGE}:1", name="web", command=command_of("plain_server.py"), labels=HTTP)
    entry = (swarm.nodes[0].address, 8080)
    with (
        socket.create_connection(entry, timeout=60) as ahead,
        socket.create_connection(entry, timeout=60) as upload,
        socket.create_connection(entry, timeout=60) as download,
    ):
        upload.sendall(b"PUT /received HTTP/1.1\r\nHost: web\r\nContent-Length: 10\r\n\r\n12345")
        download.sendall(f"GET /{BODY_BYTES} HTTP/1.1\r\nHost: web\r\n\r\n".encode())
        time.sleep(PAUSE_SECONDS)
        ahead.sendall(b"GET /5 HTTP/1.1\r\nHost: web\r\n\r\n")
        upload.sendall(b"67890")
        assert ahead.recv(12) == upload.recv(12) == b"HTTP/1.1 200"
        received = 0
        while received < BODY_BYTES:
            part = download.recv(1 << 20)
            assert part, f"cut off after {received} bytes"
            received += len(part)


RESET_SYSCTLS = """
for setting in ip_forward conf/*/route_localnet conf/*/forwarding; do
  for file in /proc/sys/net/ipv4/$setting; do echo 0 >"$file"; done
done
"""


@pytest.mark.gate
def test_default_sysctls_suffice_and_state_survives_a_restart_of_all_daemons(
    swarm: Cluster, deploy: Callable[..., Service]
) -> None:
    """The kernel has its default settings, not those that a container or a test may have made.

    Every `swarmd` is killed, so the committed state must be recovered from the managers' disks.
    """
    web = deploy(replicas=1, env={"BLOCK_SECONDS": "0"}, labels=HTTP)
    committed = web.inspect()["Spec"], {node["ID"] for node in swarm.api.nodes()}
    for node in swarm.nodes:
        node.run_command(["sh", "-c", RESET_SYSCTLS])
        node.run_command(["pkill", "-KILL", "-f", "^python3 -m orchestrator$"])

    for node in swarm.nodes:
        # Connect from outside, as real clients do: the kernel treats local connections differently.
        wait_until(partial(responds, node.address), what="a response at the published port", timeout=RESTART_SECONDS)
    swarm.wait_for_leader()
    assert (web.inspect()["Spec"], {node["ID"] for node in swarm.api.nodes()}) == committed


def responds(address: str) -> Done[None] | NotYet:
    try:
        with urllib.request.urlopen(f"http://{address}:8080/", timeout=2) as response:
            return Done(None) if response.status == 200 else NotYet(f"{address} returned {response.status}")
    except OSError as error:
        return NotYet(f"{address}: {error}")


# A header of the PROXY protocol, version 2: TCP from 1.2.3.4:5 to port 8080, with a wrong key.
SPOOF_CLIENT = r"""
import socket
connection = socket.socket(socket.AF_UNIX)
connection.settimeout(5)
connection.connect("\0swarm-ingress".ljust(108, "\0"))
header = bytes.fromhex("0d0a0d0a000d0a515549540a21110012010203047f00000100051f90e00003") + b"key"
connection.sendall(header + b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
try:
    print(connection.recv(100))
except ConnectionResetError:
    print("refused")
"""


def test_a_local_process_cannot_spoof_a_client_address(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    """haproxy passes the client's address to itself when it may have to retry a request."""
    deploy(replicas=1, env={"BLOCK_SECONDS": "0"}, labels=HTTP)

    assert swarm.leader.run_command(["python3", "-c", SPOOF_CLIENT]) == "refused\n"
    with urllib.request.urlopen(f"http://{swarm.leader.address}:8080/", timeout=10) as response:
        assert response.status == 200


def test_the_label_changes_on_a_live_service_without_a_loss(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web = deploy(replicas=3, env=QUICK)

    with load(web, users=USERS, requests=None, targets="all-nodes") as run:
        succeed(swarm.leader, "service", "update", "--label-add", "swarm.ingress=http", web.name)
        web.update(image=NEXT_IMAGE)
        succeed(swarm.leader, "service", "update", "--label-rm", "swarm.ingress", web.name)

    assert_nothing_lost(run)
