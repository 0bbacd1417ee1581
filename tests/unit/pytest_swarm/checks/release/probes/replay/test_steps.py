"""Which exchanges become steps, and how their routes are named."""

from __future__ import annotations

import itertools
import string

import pytest

from pytest_swarm.checks.release.probes.replay.steps import (
    MAX_ROUTES,
    has_credentials,
    is_asset,
    is_logged_in,
    steps_of,
)
from pytest_swarm.stack.client.messages import Request, Response


def routes(*requests: Request) -> list[str]:
    return [each.route for each in steps_of([(each, Response(200)) for each in requests])[0]]


@pytest.mark.parametrize(("name", "is_secret"), [("X-Tenant", False), ("X-Auth-Token", True), ("Authorization", True)])
def test_the_name_of_a_header_decides_whether_it_is_a_credential(name: str, is_secret: bool) -> None:
    request = Request("GET", "/", headers=((name, "acme-production"),))

    assert has_credentials(request) is is_logged_in([(request, Response(200))]) is is_secret


def test_dependencies_bring_back_no_route_beyond_the_limit() -> None:
    paths = ["/" + "".join(each) for each in itertools.product(string.ascii_lowercase, repeat=2)][: MAX_ROUTES + 5]
    exchanges = [
        (
            Request("GET", path, headers=(("Cookie", f"sid=value-{number:04}"),)),
            Response(200, headers=(("Set-Cookie", f"sid=value-{number + 1:04}"),)),
        )
        for number, path in enumerate([*paths, paths[0]])
    ]

    steps, beyond = steps_of(exchanges)

    assert ({each.route for each in steps}, beyond) == (set(paths[:MAX_ROUTES]), 5)


def test_a_header_that_repeats_a_path_hides_nothing() -> None:
    paths = ["/settings/profile", "/settings/privacy"]

    assert routes(*(Request("GET", each, headers=(("X-Page", paths[0]),)) for each in paths)) == paths


def test_routes_stay_apart_when_they_are_masked_or_shortened() -> None:
    first, second = (Request("GET", f"/s/{each}", headers=(("X-Key", each),)) for each in ("a-secret-word", "b" * 12))
    long = [Request("GET", "/x" * 70 + each) for each in "ab"]

    assert routes(first, second, first) == ["/s/*", "/s/* (2)", "/s/*"]
    assert len(set(routes(*long))) == 2


def test_only_selectors_split_a_route() -> None:
    queries = ("action=edit&id=1", "id=2&action=edit", "action=history", "search=tea")

    found = routes(*(Request("GET", f"/w.php?{each}") for each in queries))

    assert found == ["/w.php?action=edit", "/w.php?action=edit", "/w.php?action=history", "/w.php"]


@pytest.mark.parametrize(
    ("path", "status", "media_type", "expected"),
    [
        ("/packages/vue.js", 200, "application/json", False),
        ("/wiki/File:Tea.png", 200, "text/html", False),
        ("/avatar", 200, "image/png", True),
        ("/site.webmanifest", 200, "application/manifest+json", True),
        ("/a.woff2", 200, "application/octet-stream", True),
        ("/favicon.ico", 404, "text/html", True),
    ],
)
def test_a_successful_response_decides_what_is_an_asset(
    path: str, status: int, media_type: str, expected: bool
) -> None:
    assert is_asset(Request("GET", path), Response(status, headers=(("Content-Type", media_type),))) is expected
