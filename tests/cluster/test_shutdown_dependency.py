"""The shutdown check on an instant route that queries another service."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

import pytest

from pytest_swarm import Cluster, Service, ShutdownAudit
from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.checks.shutdown.tasks import CheckedVersion
from pytest_swarm.checks.shutdown.traffic import traffic_of_load
from pytest_swarm.checks.shutdown.trial import ShutdownTrial
from tests.cluster.conftest import NEXT_IMAGE

pytestmark = pytest.mark.cluster

PYTHON = ["/usr/bin/python3", "-ISBc"]
DATABASE = """
import socket, threading
def serve(client):
    with client:
        client.sendall(client.recv(1))
listener = socket.create_server(("", 8080))
while True:
    threading.Thread(target=serve, args=(listener.accept()[0],)).start()
"""
SERVER = """
import os, signal, socket, sys, threading, time
waits_for, query_timeout = sys.argv[1], float(sys.argv[2])
active = {"nothing": set(), "handlers": set(), "clients": set()}
def status_of(head):
    try:
        if b"/item" in head:
            with socket.create_connection((b"db", 8080), query_timeout) as database:
                database.sendall(b"?")
                database.recv(1)
    except OSError:
        return 500
    return 200
def serve(client):
    try:
        head = b""
        while b"\\r\\n\\r\\n" not in head and (data := client.recv(4096)):
            head += data
        active["handlers"].add(client)
        client.sendall(b"HTTP/1.1 %d OK\\r\\nContent-Length: 0\\r\\nConnection: close\\r\\n\\r\\n" % status_of(head))
    finally:
        client.close()
        for clients in active.values():
            clients.discard(client)
listener = socket.create_server(("", 8080))
signal.signal(signal.SIGINT, signal.SIG_DFL)
signal.signal(signal.SIGTERM, lambda *_: listener.close())
try:
    while True:
        client = listener.accept()[0]
        active["clients"].add(client)
        threading.Thread(target=serve, args=(client,)).start()
except OSError:
    while active[waits_for]:
        time.sleep(0.01)
    os._exit(0)
"""
EVENT_LOOP = """
import select, signal, socket
signals, heads = [], {}
signal.signal(signal.SIGINT, signal.SIG_DFL)
signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
listener = socket.create_server(("", 8080))
while not signals:
    for ready in select.select([listener, *heads], [], [], 0.01)[0]:
        if ready is listener:
            heads[listener.accept()[0]] = b""
            continue
        heads[ready] += (data := ready.recv(4096))
        if b"\\r\\n\\r\\n" in heads[ready]:
            with socket.create_connection((b"db", 8080)) as database:
                database.sendall(b"?")
                database.recv(1)
            ready.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: 0\\r\\nConnection: close\\r\\n\\r\\n")
        elif data:
            continue
        del heads[ready]
        ready.close()
"""
Start = Callable[..., Service]


@pytest.fixture
def private(swarm: Cluster) -> dict[str, object]:
    network = swarm.create_network("back")
    return {"networks": [network], "endpoint_mode": "dnsrr", "publish": {}}


@pytest.fixture
def database(swarm: Cluster, private: dict) -> Service:
    command = [*PYTHON, DATABASE]
    return swarm.deploy(NEXT_IMAGE, name="db", command=command, replicas=1, stop_grace_period=0.1, **private)


@pytest.fixture
def start(swarm: Cluster, database: Service, private: dict) -> Start:
    def deploy(waits_for: str, query_timeout: float = 30.0) -> Service:
        command = [*PYTHON, SERVER, waits_for, str(query_timeout)]
        return swarm.deploy(NEXT_IMAGE, name="web", command=command, replicas=2, **private)

    return deploy


def at_dependency(audit: ShutdownAudit) -> list[str]:
    return [request.outcome for stop in audit.stops for request in stop.requests if request.client == "held dependency"]


def test_the_request_that_uses_the_database_is_chosen_and_held_for_the_longest_request(
    swarm: Cluster, start: Start
) -> None:
    web = start("handlers")
    routes = tuple(RouteSettings(path=path, name=path) for path in ("/health", "/item"))
    settings = dataclasses.replace(parse_settings({"longest_request": "4s"}), routes=routes)
    traffic = traffic_of_load(settings, {}, "web", 1.0, is_measured=True)

    audit = ShutdownTrial(swarm, CheckedVersion(web, web.inspect()["Spec"]), traffic).run()

    assert (audit.request, audit.abandoned, at_dependency(audit)) == ("GET /item", 0, ["finished"]), audit.explain()
    assert audit.stops[0].waited_seconds > 3.9


def test_a_cut_handler_is_a_certain_fault_and_leaves_no_session(
    swarm: Cluster, database: Service, start: Start
) -> None:
    audit = start("nothing").check_shutdown(path="/item")

    assert (audit.fault.code, audit.fault.is_certain, at_dependency(audit)) == (
        "exits-at-once",
        True,
        ["abandoned"] * 2,
    )
    (task,) = database.tasks()
    pid = task["Status"]["ContainerStatus"]["PID"]
    sessions = swarm.node_of(task).run_command(["nsenter", "-t", str(pid), "-n", "ss", "-atn"])
    assert "ESTAB" not in sessions


def test_a_timeout_of_the_query_is_not_blamed_on_the_shutdown(start: Start) -> None:
    audit = start("clients", query_timeout=2.0).check_shutdown(path="/item", longest_request="3s")

    assert (audit.abandoned, audit.caveats(), at_dependency(audit)) == (0, [], []), audit.explain()
    assert "even without a signal" in audit.stops[0].dependency_obstacle


@pytest.mark.usefixtures("database")
def test_an_event_loop_that_a_query_blocks_does_not_seem_to_wait(swarm: Cluster, private: dict) -> None:
    web = swarm.deploy(NEXT_IMAGE, name="web", command=[*PYTHON, EVENT_LOOP], replicas=2, **private)

    audit = web.check_shutdown()

    assert (audit.abandoned > 0, at_dependency(audit)) == (True, []), audit.explain()
