"""Routing between our API and the engine."""

import pytest

from orchestrator.api.routes import ROUTES, is_swarm_path


@pytest.mark.parametrize(
    "path",
    [
        "/_ping",
        "/v1.45/_ping",
        "/version",
        "/v1.24/info",
        "/swarm",
        "/swarm/init",
        "/v1.45/nodes",
        "/nodes/self/update",
        "/services/web/logs",
        "/tasks/x",
        "/services/a/b/c",
        "/secrets",
        "/configs/x",
        "/debug/swarm",
    ],
)
def test_paths_of_our_api(path: str) -> None:
    assert is_swarm_path("GET", path)
    assert is_swarm_path("POST", path)


@pytest.mark.parametrize(
    "path",
    [
        "/",
        "/containers/x/stats",
        "/v1.45/volumes",
        "/system/df",
        "/swarmed",
        "/servicesx",
        "/v1.45/images/services/json",
        "/infox",
        "/distribution/services/json",
        "/v1/nodes",
        "/debug/vars",
    ],
)
def test_paths_of_the_engine(path: str) -> None:
    assert not is_swarm_path("GET", path)


def test_volumes_go_to_the_engine_except_create_and_update() -> None:
    assert is_swarm_path("POST", "/v1.45/volumes/create")
    assert is_swarm_path("PUT", "/v1.45/volumes/data")
    for method, path in (("GET", "/volumes/data"), ("DELETE", "/volumes/data"), ("POST", "/volumes/prune")):
        assert not is_swarm_path(method, path)


def test_containers_go_to_the_engine_except_list_and_inspect() -> None:
    for path in ("/containers/json", "/v1.45/containers/json", "/containers/nodes/json"):
        assert is_swarm_path("GET", path)
        assert not is_swarm_path("POST", path)
    assert not is_swarm_path("GET", "/containers/x/logs/json")


def test_every_route_has_one_handler_and_is_a_swarm_path() -> None:
    for route in ROUTES:
        assert (route.any_node is None) != (route.leader is None)
        assert is_swarm_path(route.method, route.path)
    assert len({(route.method, route.path) for route in ROUTES}) == len(ROUTES)
