"""The HTTP ingress: clients keep their connections, tasks die at SIGTERM, and no request is lost."""

from __future__ import annotations

import socket
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.service import Service
from pytest_swarm.host.engine_client import SERVICE_LABEL
from pytest_swarm.providers.local import Cluster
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
def _has_swarmd(swarm: Cluster) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("the label means nothing to Docker's own engine")


@pytest.mark.parametrize(
    ("labels", "order"),
    [
        pytest.param({}, "stop-first", marks=pytest.mark.weekly),
        ({}, "start-first"),
        pytest.param({"swarm.ingress.reuse": "safe"}, "stop-first", marks=pytest.mark.gate),
        ({"swarm.ingress.reuse": "safe"}, "start-first"),
    ],
    ids=lambda value: value if isinstance(value, str) else "shared connections" if value else "own connections",
)
def test_an_update_loses_nothing_for_kept_connections(
    swarm: Cluster, deploy: Callable[..., Service], load: Load, labels: dict[str, str], order: str
) -> None:
    web = deploy(replicas=3, order=order, env=QUICK, labels=HTTP | labels)
    for node in swarm.nodes:
        # A node opens its first HTTP port only once haproxy has started, which may be after the tasks.
        wait_until(partial(answers, node.address), what="a response at the published port", timeout=60)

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
def test_other_changes_lose_nothing_for_kept_connections(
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
        load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as of_web,
        load(api, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as of_api,
    ):
        for service in (web, api):
            begin_update(swarm.leader, service.name, "--image", NEXT_IMAGE)
        for service in (web, api):
            service.wait_converged(NEXT_IMAGE)

    for run in (of_web, of_api):
        assert_nothing_lost(run)


def test_an_update_does_not_wait_for_kept_connections(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env=QUICK, labels=HTTP)
    seconds: dict[bool, list[float]] = {False: [], True: []}

    for keep_alive in (False, True, False, True):
        with load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=keep_alive) as run:
            seconds[keep_alive].append(web.update(force=True).seconds)
        assert run.lost == 0, run.explain()

    print(f"seconds of an update: {seconds[False]} with fresh connections, {seconds[True]} with kept ones")  # noqa: T201
    # The machine's own work makes the same update take up to half as long again.
    assert min(seconds[True]) < 1.5 * min(seconds[False]), seconds


def test_a_restart_of_the_leader_loses_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, env=QUICK, labels=HTTP)

    with (
        load(web, users=USERS, requests=None, targets="all-nodes", keep_alive=True) as run,
        recorded_operation(swarm, "update"),
    ):
        begin_update(swarm.leader, web.name, "--image", NEXT_IMAGE)
        fault = swarm.kill_swarmd(swarm.leader)
        swarm.failover_seconds(fault)
        fault.heal()
        web.wait_converged(NEXT_IMAGE)

    assert_nothing_lost(run)


@pytest.mark.parametrize(
    ("labels", "lost"),
    [
        # One request of each user was in flight.
        pytest.param({}, range(1, USERS + 1), id="never-repeated"),
        pytest.param({"swarm.ingress.retry": "safe"}, range(1), id="repeated-if-safe"),
    ],
)
def test_a_task_that_is_killed_loses_only_what_may_not_be_repeated(
    swarm: Cluster, deploy: Callable[..., Service], load: Load, labels: dict[str, str], lost: range
) -> None:
    # Requests of a second each: one that is answered at the moment of the kill would be missing from the task's log.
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
    print(f"the longest wait for an answer: {longest:.2f} s")  # noqa: T201
    assert_nothing_lost(run)


def test_the_answer_tells_how_long_the_request_was_held(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    web = deploy(replicas=1, env={"BLOCK_SECONDS": "0"}, labels=HTTP)

    def ask() -> tuple[float, str | None]:
        began = time.monotonic()
        with urllib.request.urlopen(f"http://{swarm.leader.address}:8080/", timeout=60) as answer:
            return time.monotonic() - began, answer.headers["Server-Timing"]

    assert ask()[1] is None
    web.scale(0)
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(ask)
        web.scale(1)
        seconds, timing = held.result()
    assert timing is not None
    assert float(timing.removeprefix("held;dur=")) / 1000 == pytest.approx(seconds, abs=0.5)


def test_all_that_http_can_do_passes(swarm: Cluster) -> None:
    """With the label, what curl gets passes through haproxy twice."""
    labels = HTTP | {"swarm.ingress.retry": "safe"}
    swarm.deploy(f"{IMAGE}:1", name="web", command=command_of("plain_server.py"), labels=labels)
    entrance = swarm.nodes[0]

    def curl(path: str, *options: str) -> str:
        url = f"http://{entrance.address}:8080{path}"
        return entrance.run_command(["curl", "--silent", "--show-error", "--fail", "--max-time", "120", *options, url])

    assert curl("/5", "--http2-prior-knowledge", "--output", "/dev/null", "--write-out", "%{http_version}") == "2"
    long_header = "x" * 32_000
    assert int(curl("/received", "--header", f"X-Long: {long_header}").split()[0]) > len(long_header)
    assert curl("/received", *(word for number in range(200) for word in ("--header", f"X-{number}: 1"))).split()[0]
    assert curl("/received?name=é").split()[0]
    entrance.run_command(["truncate", "--size", str(BODY_BYTES), "/tmp/body"])
    assert int(curl("/received", "--upload-file", "/tmp/body").split()[1]) == BODY_BYTES
    assert int(curl(f"/{BODY_BYTES}", "--output", "/dev/null", "--write-out", "%{size_download}")) == BODY_BYTES
    first, last = curl("/stream", "--output", "/dev/null", "--write-out", "%{time_starttransfer} %{time_total}").split()
    assert float(last) - float(first) > 0.5
    with socket.create_connection((entrance.address, 8080), timeout=60) as connection:
        connection.sendall(HANDSHAKE)
        answer = b""
        while b"\r\n\r\n" not in answer:
            answer += connection.recv(1000)
        assert answer.startswith(b"HTTP/1.1 101 ")
        for message in (b"one", b"another"):
            connection.sendall(message)
            assert connection.recv(1000) == message


ASKED = 50
CLIENTS = 5
"""One after the other. What one leaves behind must not keep the next ones from sharing."""
REUSE = HTTP | {"swarm.ingress.reuse": "safe"}
REUSE_AND_RETRY = REUSE | {"swarm.ingress.retry": "safe"}


def ask_often(address: str, head: str) -> list[bytes]:
    """The ends of the answers that one client gets on one connection."""
    answers: list[bytes] = []
    with socket.create_connection((address, 8080), timeout=60) as connection:
        for _ in range(ASKED):
            connection.sendall(f"{head}Host: web\r\n\r\n".encode())
            answers.append(connection.recv(1000)[-6:])
    return answers


@pytest.mark.parametrize(
    ("labels", "head", "is_shared"),
    [
        pytest.param(REUSE, "GET / HTTP/1.1\r\n", True, id="safe"),
        pytest.param(REUSE_AND_RETRY, "GET / HTTP/1.1\r\n", True, id="safe and repeated"),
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
        numbers = ask_often(swarm.nodes[0].address, head)
        assert (len(set(numbers)) < ASKED / 2) == is_shared, numbers
        assert is_shared or len(set(numbers)) == ASKED, numbers


def test_a_server_that_closes_without_a_word_loses_nothing_if_requests_are_repeated(swarm: Cluster) -> None:
    command = command_of("counting_server.py")
    swarm.deploy(f"{IMAGE}:1", name="web", command=command, replicas=1, env={"CLOSES": "1"}, labels=REUSE_AND_RETRY)

    for _ in range(CLIENTS):
        numbers = ask_often(swarm.nodes[0].address, "GET / HTTP/1.1\r\n")
        assert all(number.isdigit() for number in numbers), numbers
        assert len(set(numbers)) == ASKED, "the server did not close its connections"


def test_clients_may_take_their_time(swarm: Cluster) -> None:
    """Browsers connect before they have a request, and people pause downloads and uploads."""
    swarm.deploy(f"{IMAGE}:1", name="web", command=command_of("plain_server.py"), labels=HTTP)
    entrance = (swarm.nodes[0].address, 8080)
    with (
        socket.create_connection(entrance, timeout=60) as ahead,
        socket.create_connection(entrance, timeout=60) as upload,
        socket.create_connection(entrance, timeout=60) as download,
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


ORDINARY = """
for setting in ip_forward conf/*/route_localnet conf/*/forwarding; do
  for file in /proc/sys/net/ipv4/$setting; do echo 0 >"$file"; done
done
"""


@pytest.mark.gate
def test_an_ordinary_machine_needs_nothing_but_swarmd(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    """Its kernel has the settings that it starts with, not those that a container or a test may have made.

    Every `swarmd` dies here, so what the cluster agreed on has to come back from the disks of the managers.
    """
    web = deploy(replicas=1, env={"BLOCK_SECONDS": "0"}, labels=HTTP)
    agreed = web.inspect()["Spec"], {node["ID"] for node in swarm.api.nodes()}
    for node in swarm.nodes:
        node.run_command(["sh", "-c", ORDINARY])
        node.run_command(["pkill", "-KILL", "-f", "^python3 -m orchestrator$"])

    for node in swarm.nodes:
        # From outside, as clients come: the kernel treats those on the node itself differently.
        wait_until(partial(answers, node.address), what="an answer at the published port", timeout=RESTART_SECONDS)
    swarm.wait_for_leader()
    assert (web.inspect()["Spec"], {node["ID"] for node in swarm.api.nodes()}) == agreed


def answers(address: str) -> Done[None] | NotYet:
    try:
        with urllib.request.urlopen(f"http://{address}:8080/", timeout=2) as answer:
            return Done(None) if answer.status == 200 else NotYet(f"{address} answered {answer.status}")
    except OSError as error:
        return NotYet(f"{address}: {error}")


# A header of the PROXY protocol, version 2: TCP from 1.2.3.4:5 to port 8080, with a wrong key.
POSE = r"""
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


def test_nobody_on_a_node_can_pose_as_another_client(swarm: Cluster, deploy: Callable[..., Service]) -> None:
    """haproxy tells itself the client's address when it may have to repeat a request."""
    deploy(replicas=1, env={"BLOCK_SECONDS": "0"}, labels=HTTP)

    assert swarm.leader.run_command(["python3", "-c", POSE]) == "refused\n"
    with urllib.request.urlopen(f"http://{swarm.leader.address}:8080/", timeout=10) as answer:
        assert answer.status == 200


def test_the_label_changes_on_a_live_service_without_a_loss(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    web = deploy(replicas=3, env=QUICK)

    with load(web, users=USERS, requests=None, targets="all-nodes") as run:
        succeed(swarm.leader, "service", "update", "--label-add", "swarm.ingress=http", web.name)
        web.update(image=NEXT_IMAGE)
        succeed(swarm.leader, "service", "update", "--label-rm", "swarm.ingress", web.name)

    assert_nothing_lost(run)
