"""A path loses its secrets, and keeps its route."""

import dataclasses

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.load.generator_config import build_config, builtin_workload
from swarm_loadgen.path_mask import PathMask

SETTINGS = ["orders", "/api", "api/v2", "order-items", "notifications-db-1", "http://web:8000/hooks/Otter_x", "Pear x!"]


@pytest.mark.parametrize(
    "path",
    ["/api/v2/orders/17", "/order-items", "/notifications", "/getUserV2", "/app-Bx7a9K2q.js", "http://web:8000/hooks"],
)
def test_an_ordinary_route_stays(path: str) -> None:
    assert PathMask(SETTINGS)(path) == path


@pytest.mark.parametrize(
    ("path", "shown"),
    [
        ("/hooks/Otter_x", "/hooks/*"),
        ("/bot/Pear%20x%21/send", "/bot/*/send"),
        ("/reset/8f3K29xLm40Qa7Zt/", "/reset/*/"),
        ("GET /share/aB3dE5fG again", "GET /share/* again"),
        ("http://web/files/0b9e4c1a-7d52-4f7e-9a41-2f6c8d3b5e10", "http://web/files/*"),
    ],
)
def test_a_secret_is_masked_and_a_revisit_keeps_that_name(path: str, shown: str) -> None:
    mask = PathMask(SETTINGS)

    assert mask(path) == mask(shown) == shown


def test_a_built_in_load_requests_the_real_path_under_its_masked_name() -> None:
    settings = parse_settings({"path": "/hooks/Otter_x?page=2"})
    hidden = PathMask(SETTINGS).hidden_segments(settings.shown_path)
    settings = dataclasses.replace(settings, masked=tuple(hidden))

    route = build_config(settings, builtin_workload(settings), "load1", "", "", "").route

    assert (route.path, route.name) == ("/hooks/Otter_x?page=2", "/hooks/*")


def test_a_built_in_load_hides_a_masked_value_that_its_path_encodes() -> None:
    settings = dataclasses.replace(parse_settings({"path": "/bot/Pear%20x%21/send"}), masked=("Pear x!",))

    assert settings.shown_path == "/bot/*/send"
