"""`ReplayAudit.headline`, which tests assert to be empty."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.replay import MissingAsset, ReplayAudit, RouteFailure, RouteResult

ROUTES = [RouteResult(method="GET", route=route, cells={}) for route in ("/", "/orders", "/cart")]
ASSET = MissingAsset(path="/app.js", status=404)
ON_OLD = Combination.OLD.describe("shop:1", "shop:2")
NO_RESTART = "shop:1 cannot start again after shop:2: exit 1"


def failure(route: str, combination: Combination = Combination.OLD) -> RouteFailure:
    return RouteFailure(method="GET", route=route, combination=combination, version="shop:1", status=500, detail="")


@pytest.mark.parametrize(
    ("found", "headline"),
    [
        ({}, ""),
        (
            {"failures": [failure("/orders"), failure("/cart"), failure("/", Combination.NEW)]},
            f"2 of 3 routes fail {ON_OLD}: GET /orders, 500",
        ),
        (
            {"failures": [failure("/")], "restart_failure": "exit 1"},
            f"1 of 3 routes fails {ON_OLD}: GET /, 500; {NO_RESTART}",
        ),
        ({"restart_failure": "exit 1", "missing_assets": [ASSET]}, NO_RESTART),
        ({"missing_assets": [ASSET]}, "shop:2 lacks 1 asset that pages of shop:1 load: GET /app.js, 404"),
        ({"missing_assets": [ASSET, ASSET]}, "shop:2 lacks 2 assets that pages of shop:1 load: GET /app.js, 404"),
    ],
    ids=["nothing", "routes", "a route and the restart", "the restart before assets", "an asset", "assets"],
)
def test_the_headline_is_empty_only_if_nothing_failed(found: dict[str, Any], headline: str) -> None:
    fields = {"combinations": list(Combination), "routes": ROUTES, "failures": [], "excluded": [], **found}

    assert ReplayAudit(old="shop:1", new="shop:2", **fields).headline() == headline
