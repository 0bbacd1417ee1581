"""An update's timeout covers the time that its tasks may take, and a wait for keep-alive connections is reported."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.cluster.services.listening_ports import client_addresses
from pytest_swarm.cluster.services.update_limits import (
    BASE_SECONDS,
    drain_notice,
    longest_start,
    longest_update,
    with_short_drain,
)

PORTS = {"Ports": [{"PublishedPort": 80, "TargetPort": 80}]}


def spec(parallelism: int = 1, ports: Any = PORTS, **labels: str) -> dict[str, Any]:
    return {
        "Name": "web",
        "Labels": {name.replace("_", "."): value for name, value in labels.items()},
        "TaskTemplate": {"ContainerSpec": {"Image": "web:1", "StopGracePeriod": 5_000_000_000}},
        "UpdateConfig": {"Parallelism": parallelism, "Delay": 2_000_000_000},
        "EndpointSpec": ports,
    }


@pytest.mark.parametrize(("parallelism", "steps"), [(1, 6), (4, 2), (0, 1)])
def test_an_update_gets_time_for_each_step(parallelism: int, steps: int) -> None:
    assert longest_update(spec(parallelism), 6) == BASE_SECONDS + steps * (60 + 5 + 2)


def test_without_a_policy_one_task_is_updated_after_the_other() -> None:
    without = {name: value for name, value in spec().items() if name != "UpdateConfig"}

    assert longest_update(without, 3) == BASE_SECONDS + 3 * (60 + 5)


def test_the_drain_timeout_of_the_service_is_used() -> None:
    labels = {"swarm.drain-timeout": "10s"}

    assert longest_update({**spec(), "Labels": labels}, 1) == BASE_SECONDS + 10 + 5 + 2


@pytest.mark.parametrize(
    ("healthcheck", "seconds"),
    [
        (None, 0),
        ({"Test": ["NONE"], "StartPeriod": 600 * 10**9}, 0),
        ({"Test": ["CMD", "true"], "Interval": 0}, 3 * (30 + 30)),
        ({"StartPeriod": 600 * 10**9, "Interval": 5 * 10**9, "Timeout": 2 * 10**9, "Retries": 40}, 600 + 40 * (5 + 2)),
    ],
)
def test_new_tasks_get_the_time_that_their_healthcheck_allows(healthcheck: Any, seconds: float) -> None:
    checked = spec()
    checked["TaskTemplate"]["ContainerSpec"]["Healthcheck"] = healthcheck

    assert longest_start(checked) == BASE_SECONDS + seconds
    assert longest_update(checked, 2) == longest_update(spec(), 2) + 2 * seconds


@pytest.mark.parametrize(
    ("clients", "who"),
    [
        (["", ""], "2 open connections from the clients of its published port"),
        (["shop_edge"], "1 open connection from shop_edge"),
    ],
)
def test_a_long_drain_names_its_clients_and_the_label_that_ends_it(clients, who) -> None:
    assert f"up to 60 s for {who}: the service label (deploy.labels) swarm.drain=off " in drain_notice(spec(), clients)


def test_a_service_without_a_published_port_has_no_clients_there() -> None:
    notice = drain_notice({**spec(), "EndpointSpec": {}}, [""])

    assert "from unidentified clients: the service label (deploy.labels) swarm.drain=off " in notice


def test_only_accepted_connections_from_outside_are_clients() -> None:
    tables = """
       0: 00000000:1F90 00000000:0000 0A
       1: 0500000A:1F90 0700000A:C001 01
       2: 0500000A:C002 0900000A:1538 01
       3: 0100007F:1F90 0100007F:C003 01
       4: 0500000A:1F90 0700000A:C004 06
       0: 0000000000000000FFFF00000500000A:1F90 0000000000000000FFFF00000800000A:C005 01
    """

    assert client_addresses(tables) == ["10.0.0.7", "10.0.0.8"]


@pytest.mark.parametrize(
    ("replicas", "order", "labels", "timeout"),
    [
        (1, "stop-first", {}, "3s"),
        (1, "stop-first", {"swarm.drain-timeout": "20s"}, "20s"),
        (1, "start-first", {}, None),
        (2, "stop-first", {}, None),
    ],
)
def test_a_drain_is_shortened_only_where_it_protects_no_request(replicas, order, labels, timeout):
    spec = {"Mode": {"Replicated": {"Replicas": replicas}}, "UpdateConfig": {"Order": order}, "Labels": labels}

    assert with_short_drain(spec)["Labels"].get("swarm.drain-timeout") == timeout
