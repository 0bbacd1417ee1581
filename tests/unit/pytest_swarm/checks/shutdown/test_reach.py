"""Which clients reach a service, according to fabricated kernel tables."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pytest_swarm.checks.shutdown import reach
from pytest_swarm.checks.shutdown.reach import ClientKind
from pytest_swarm.cluster.services import callers
from pytest_swarm.measure.observers.proxy_inspection import ProxyProcess

ADDRESSES = {"nginx": "10.0.0.2", "app": "10.0.0.3", "api": "10.0.0.4", "prometheus": "10.0.0.5"}
NGINX, APP, API, PROMETHEUS = ADDRESSES.values()
VIRTUAL_IP = "10.0.0.9"
LISTENER = "0: 00000000:0050 00000000:0000 0A\n"
EXITED = "exited"
PASS = "location / { proxy_pass http://app; }"


def closed(client: str, server: str, port: int = 80) -> str:
    reply = f"src={server} dst={client} sport={port} dport=4000"
    return f"tcp      6 99 TIME_WAIT src={client} dst={server} sport=4000 dport={port} {reply}\n"


LOAD = closed("10.9.0.1", NGINX)
PROXIED = LOAD + closed(NGINX, VIRTUAL_IP)


def service(name: str) -> SimpleNamespace:
    task = {
        "ID": name,
        "ServiceID": name,
        "DesiredState": "running",
        "Status": {"State": "running"},
        "Spec": {"ContainerSpec": {"Image": name}},
        "NetworksAttachments": [{"Addresses": [f"{ADDRESSES[name]}/24"]}],
    }
    details = {"Endpoint": {"VirtualIPs": [{"Addr": f"{VIRTUAL_IP}/24"}]}} if name == "app" else {}
    return SimpleNamespace(id=name, published_ports=(), tasks=lambda: [task], inspect=lambda: details)


@pytest.mark.parametrize(
    ("tables", "gets_requests", "clients"),
    [
        pytest.param({"app": closed("127.0.0.1", "127.0.0.1") + closed(APP, APP)}, False, "NONE", id="healthchecks"),
        pytest.param({"app": closed(APP, API)}, False, "NONE", id="own calls"),
        pytest.param(dict.fromkeys(["app", "prometheus"], closed(PROMETHEUS, APP)), False, "NONE", id="scraped"),
        pytest.param({"api": closed(API, APP, 3000)}, False, "NONE", id="reused address"),
        pytest.param({"nginx": ""}, False, "ANY", id="expired"),
        pytest.param({"app": None}, True, "ANY", id="unreadable"),
        pytest.param({"app": closed("10.0.0.77", APP)}, True, "ANY", id="unknown caller"),
        pytest.param({"app": "1: 0300000A:0050 0400000A:0FA0 01"}, True, "ANY", id="open connection"),
        pytest.param({"api": closed(API, VIRTUAL_IP)}, True, "ANY", id="new task behind a service"),
        pytest.param({"nginx": PROXIED}, True, "WITHOUT_KEEP_ALIVE", id="behind nginx"),
        pytest.param({"nginx": PROXIED, "api": closed(API, APP)}, True, "ANY", id="behind both"),
        pytest.param({"nginx": PROXIED, "api": None}, True, "ANY", id="unreadable caller"),
        pytest.param({"nginx": PROXIED, "api": EXITED}, True, "WITHOUT_KEEP_ALIVE", id="another task has exited"),
        pytest.param({"app": EXITED}, True, "ANY", id="its own task has exited"),
    ],
)
def test_the_connections_show_the_clients(monkeypatch, tables: dict, gets_requests: bool, clients: str) -> None:
    def read(swarm: object, task: dict) -> str:
        table = {"nginx": LOAD, **tables}.get(task["ID"], "")
        return "" if table in (None, EXITED) else LISTENER + table

    monkeypatch.setattr(callers, "connection_tables", read)
    monkeypatch.setattr(callers, "_has_exited", lambda _, task: tables[task["ID"]] == EXITED)
    monkeypatch.setattr(reach, "read_proxy", lambda _, task: ProxyProcess(task["ID"], config=PASS))
    tasks = [task for name in ADDRESSES for task in service(name).tasks()]
    swarm = SimpleNamespace(network="network", api=SimpleNamespace(tasks=lambda: tasks))
    connections = callers.RecentConnections(swarm)
    app = service("app")

    assert callers.gets_requests(swarm, app) is gets_requests
    assert reach.clients_of(swarm, connections, app, service("nginx")) is ClientKind[clients]
    app.published_ports = (8000,)
    assert reach.clients_of(swarm, connections, app, service("nginx")) is not ClientKind.WITHOUT_KEEP_ALIVE


@pytest.mark.parametrize(
    ("version", "config", "never_reuses"),
    [
        ((1, 30, 0), f"keepalive_timeout 65; {PASS}", True),
        ((1, 28, 0), f"upstream app {{ server a; # keepalive 8;\n}} {PASS}", True),
        ((1, 28, 0), f"upstream app {{ server a; keepalive 8; }} {PASS}", False),
        ((1, 29, 7), f"upstream app {{ server a; }} {PASS}", False),
        ((), f"upstream app {{ server a; }} {PASS}", False),
        ((1, 28, 0), "stream { server { proxy_pass app:80; } }", False),
        ((1, 28, 0), "", False),
    ],
)
def test_the_configuration_of_nginx_decides(version: tuple, config: str, never_reuses: bool) -> None:
    assert reach.never_reuses_connections(ProxyProcess("nginx", version, config=config)) is never_reuses
