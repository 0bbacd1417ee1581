"""Which responses of the new version mean that a script of the old one is missing."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.release.probes.replay import asset_check
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask

REQUEST = Request("GET", "/share/k9Xf2LmQ7vTz4RbN8sWc1YhD/app.ce759bbc.js?key=1")
SCRIPT = Response(200, headers=(("Content-Type", "text/javascript"),))
TO_LOGIN = Response(302, headers=(("Location", "/login"),))


@pytest.mark.parametrize(
    ("new", "old", "is_missing"),
    [
        ([Response(404)] * 2, None, True),
        ([Response(500)] * 2, None, True),
        ([Response(302, headers=(("Location", "/"),))] * 2, None, True),
        ([Response(403)] * 2, SCRIPT, True),
        ([TO_LOGIN] * 2, TO_LOGIN, False),
        ([TO_LOGIN] * 2, None, False),
        ([Response(502), SCRIPT], None, False),
        ([Response(429)] * 2, SCRIPT, False),
        ([Response(304)], None, False),
        ([Response(301, headers=(("Location", "/v2/app.js"),))], None, False),
    ],
)
def test_an_asset_is_missing_if_a_browser_would_not_get_it(
    new: list[Response], old: Response | None, is_missing: bool
) -> None:
    responses = iter(new)

    found = asset_check.missing([REQUEST], lambda _: next(responses), old and (lambda _: old), Mask.of([]))

    assert [each.path for each in found] == ["/share/*/app.ce759bbc.js"] * is_missing


def test_an_asset_that_the_old_version_fails_to_serve_is_not_tested() -> None:
    assert asset_check.served([REQUEST], lambda _: Response(500)) == []
    assert asset_check.served([REQUEST], lambda _: SCRIPT) == [REQUEST]
