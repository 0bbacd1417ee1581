"""What the first responses and a task's sockets say about its start."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pytest_swarm.cluster.services.exposed_ports import exposed_ports
from pytest_swarm.cluster.services.listening_ports import accepting_ports, describe_listeners
from pytest_swarm.cluster.services.task_ports import client_ports, expected_port, serving_port
from pytest_swarm.load import first_responses
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.request import Request
from tests.unit.pytest_swarm.books import record


def responses(*statuses: int | None) -> list[ClientRecord]:
    return [
        replace(record(number, "answered" if status == 200 else "http-error", at=number), status=status, path="/")
        for number, status in enumerate(statuses)
    ]


def sockets(*addresses: str, queued: int = 0) -> str:
    return "".join(
        f"  0: {address} 00000000:0000 0A 00000000:{queued:08X}\n" for address in ("0B00007F:9000", *addresses)
    )


@pytest.mark.parametrize(
    ("statuses", "began_unserved", "all_serve"),
    [
        ((200, 200, 200, 200), False, True),
        ((200, 503, 200, 503, 200), True, False),
        ((None, 502, 200, 200, 200, 200), True, True),
        ((503, 503, 302, 302, 302, 302), True, True),
        ((200, 200, 500, 200), False, False),
    ],
)
def test_only_the_first_failures_of_a_replica_are_its_start(
    statuses: tuple, began_unserved: bool, all_serve: bool
) -> None:
    records = responses(*statuses)[::-1]

    assert first_responses.began_unserved(records, 2) == began_unserved
    assert first_responses.all_replicas_serve(records, 2) == all_serve


@pytest.mark.parametrize(
    ("locations", "path"),
    [
        (["/graph", "graph", "http://198.18.0.2:8080/graph"], "/graph"),
        (["/Main Page"], "/Main%20Page"),
        (["/graph", "/other"], ""),
        (["/graph", ""], ""),
        (["https://198.18.0.2:8080/graph"], ""),
        (["//198.18.0.9:8080/graph"], ""),
        (["/pads/*"], ""),
        (["http://["], ""),
    ],
)
def test_only_a_redirect_to_one_page_of_the_origin_is_followed(locations: list[str], path: str) -> None:
    records = [replace(responses(302)[0], shape=SimpleNamespace(location=location)) for location in locations]

    assert first_responses.redirect_path(records, Request()) == path


@pytest.mark.parametrize(
    ("tables", "text"),
    [
        (sockets("00000000:0050", "00000000:01BB"), "publish={8080: 80} or publish={8080: 443}"),
        (sockets("0100007F:1F90", "00000000:0050"), "only on localhost, on port 8080"),
        (sockets("0100007F:0050"), "only on localhost, on port 80"),
        (sockets(), "no TCP port"),
    ],
)
def test_a_task_that_listens_elsewhere_gets_the_setting_to_paste(tables: str, text: str) -> None:
    assert text in describe_listeners("web", tables, 8080, 8080, as_keyword=True)


def test_a_port_with_a_queued_connection_does_not_accept_yet() -> None:
    assert [accepting_ports(sockets("00000000:0050", queued=queued)) for queued in (0, 16)] == [{80}, set()]


def test_another_protocol_is_named() -> None:
    assert str(first_responses.describe_protocol("web", 443, "https", "http")).endswith("use scheme='https'")
    assert "does not speak HTTP" in str(first_responses.describe_protocol("web", 11211, "", "http"))
    assert first_responses.describe_protocol("web", 80, "http", "http") is None


@pytest.mark.parametrize(
    ("exposed", "port"),
    [(["80/tcp", "53/udp"], 80), (["443/tcp", "80/tcp"], 80), (["80/tcp", "8080/tcp"], 8080), (["53/udp"], 8080)],
)
def test_the_lowest_exposed_port_is_expected_unless_the_default_is_exposed(exposed: list[str], port: int) -> None:
    api = SimpleNamespace(inspect_image=lambda _: {"Config": {"ExposedPorts": dict.fromkeys(exposed) or None}})

    assert expected_port(exposed_ports(SimpleNamespace(api=api), "app:1")) == port


@pytest.mark.parametrize(
    ("exposed", "listening", "is_starting", "port"),
    [
        pytest.param([22, 3000], {22, 3000}, True, 3000, id="the lowest that speaks HTTP"),
        pytest.param([3000, 9090], {3000}, True, 3000, id="a higher one is not awaited"),
        pytest.param([3000, 9090], {9090}, True, None, id="metrics open first"),
        pytest.param([22, 3000], {3000}, False, 3000, id="a lower one never opens"),
        pytest.param([22, 25], {22, 25}, True, 22, id="none speaks HTTP"),
        pytest.param([22], {22}, True, 22, id="the only one, whatever it speaks"),
        pytest.param([80], set(), True, None, id="the only one is awaited"),
        pytest.param([80], set(), False, 80, id="the only one never opens"),
    ],
)
def test_the_port_of_a_running_task(exposed: list[int], listening: set[int], is_starting: bool, port: int) -> None:
    assert serving_port(exposed, listening, lambda candidate: candidate > 25, is_starting=is_starting) == port


def test_a_store_is_ready_at_its_usual_port_or_at_one_that_its_settings_name() -> None:
    assert client_ports([4369, 5672, 25672], {"Env": ["DIST_PORT=25672"]}) == {5672}
    assert client_ports([6379], {"Args": ["--port", "6380"]}) == {6379, 6380}
    assert client_ports([9200], {"Env": ["HEAP=512"]}) == set()
