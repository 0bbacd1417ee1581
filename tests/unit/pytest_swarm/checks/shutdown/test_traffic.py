"""Which requests a stopping task receives."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_swarm import BadLoad
from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings
from pytest_swarm.checks.shutdown.traffic import CandidateRequests, traffic_of_keywords, traffic_of_load
from swarm_loadgen.user_file.reports import Read


def of_load(settings: LoadSettings, publish: dict[int, int] | None, *, is_measured: bool = True) -> CandidateRequests:
    return traffic_of_load(settings, publish, "n1:80", 0.5, is_measured=is_measured)


def requests_of(traffic: CandidateRequests) -> list[str]:
    return [f"{route.request.scheme} {route.method} {route.path}" for route in traffic.routes]


def test_a_read_goes_to_the_containers_port_with_the_loads_headers() -> None:
    settings = parse_settings({"url": "http://shop.example/cart?a=1", "port": 81, "headers": {"X-Key": "k"}})

    traffic = of_load(settings, {80: 8080, 81: 8081})

    assert (requests_of(traffic), traffic.own, traffic.port) == (["http GET /cart?a=1", "http GET /"], 1, 8081)
    assert traffic.routes[0].request.headers.items() >= {"Host": "shop.example", "X-Key": "k"}.items()


@pytest.mark.parametrize("keywords", [{"body": "x"}, {"method": "DELETE"}, {"locustfile": "users.py"}])
def test_a_write_is_never_repeated(keywords: dict) -> None:
    traffic = of_load(parse_settings(keywords), {80: 8080})

    assert (requests_of(traffic), traffic.own) == (["http GET /"], 0)
    assert traffic.routes[0].request.body is None


def test_the_slowest_read_of_a_recording_is_used() -> None:
    routes = (
        RouteSettings(path="/fast", name="/fast", seconds=0.01),
        RouteSettings(path="/slow", name="/slow", seconds=0.3),
        RouteSettings(method="POST", path="/order", name="/order", seconds=2.0),
    )

    assert requests_of(of_load(dataclasses.replace(LoadSettings(), routes=routes), {80: 80}))[0] == "http GET /slow"


def test_behind_a_proxy_neither_the_port_nor_the_scheme_is_known() -> None:
    traffic = of_load(parse_settings({"url": "https://shop.example/cart"}), None)

    assert traffic.port is None
    assert requests_of(traffic)[: traffic.own] == ["http GET /cart", "https GET /cart"]


def test_another_service_does_not_get_the_loads_credentials() -> None:
    traffic = of_load(parse_settings({"headers": {"Authorization": "Bearer x"}}), None, is_measured=False)

    assert all("Authorization" not in route.request.headers for route in traffic.routes)


@pytest.mark.parametrize(("port", "used"), [({}, 8080), ({"port": 80}, 8080), ({"port": 9000}, 9000)])
def test_a_port_is_a_published_one_or_the_containers(port: dict, used: int) -> None:
    assert traffic_of_keywords(port, {80: 8080}, "n1").port == used


@pytest.mark.parametrize("keywords", [{"rate": 20}, {"path": "slow"}, {"port": "http"}, {"body": "x" * 100_000}])
def test_a_bad_setting_is_refused_by_its_name(keywords: dict) -> None:
    with pytest.raises(BadLoad, match=next(iter(keywords))):
        traffic_of_keywords(keywords, {}, "n1")


@pytest.mark.parametrize(
    ("keywords", "publish", "reuses"),
    [({"keep_alive": True}, {80: 80}, True), ({"keep_alive": True}, None, False), ({}, {80: 80}, False)],
    ids=["keep-alive", "behind a proxy", "new connections"],
)
def test_only_keep_alive_clients_of_the_task_itself_outlast_a_pause(keywords: dict, publish, reuses: bool) -> None:
    settings = parse_settings({"longest_request": "30s", **keywords})

    traffic = traffic_of_load(settings, publish, "n1", 0.1, is_measured=True)

    assert (traffic.reuses_connections, traffic.longest_request) == (reuses, 30.0)


@pytest.mark.parametrize("value", [0, "11m", "soon"])
def test_a_longest_request_that_cannot_be_tested_is_refused(value: object) -> None:
    with pytest.raises(BadLoad, match="longest_request"):
        traffic_of_keywords({"longest_request": value}, {}, "n1")


@pytest.mark.parametrize(
    ("path", "own"), [(None, ["/cart/7?a=1", "/news"]), ("/cart/*", ["/cart/7?a=1"]), ("/slow", ["/slow"])]
)
def test_the_reads_of_a_locust_file_keep_their_host_and_login(path: str | None, own: list[str]) -> None:
    login = {"Host": "shop.example", "Cookie": "id=7"}
    reads = [
        Read("/news", "https", 443, "/news", {"Host": "shop.example"}, 0.01),
        Read("/cart/*", "https", 443, "/cart/7?a=1", {**login, "Connection": "keep-alive"}, 0.2),
    ]
    settings = parse_settings({"locustfile": "users.py", "path": path})

    traffic = traffic_of_load(settings, {80: 8080, 443: 8443}, "n1:80", 0.5, is_measured=True, reads=reads)

    assert requests_of(traffic) == [f"https GET {sent}" for sent in [*own, "/"]]
    assert (traffic.own, traffic.port) == (len(own), 8443)
    assert traffic.routes[0].request.headers == {**login, "User-Agent": "swarm-rollout"}
    assert traffic.routes[-1].request.host_header == "shop.example"
