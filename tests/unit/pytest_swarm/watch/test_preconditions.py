"""When a URL is stable enough to run a command that cannot simply be repeated."""

from __future__ import annotations

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.load.host_target import unused_proxy
from pytest_swarm.watch.preconditions import describe_instability, path_at, stable_since
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, ClientRecord


def records(fates: str) -> list[ClientRecord]:
    """A successful response for each dot, a loss for each x."""
    return [
        ClientRecord("", "", n, n, request_class=ANSWERED if fate == "." else HTTP_ERROR, finished=n + 0.5)
        for n, fate in enumerate(fates)
    ]


@pytest.mark.parametrize(
    ("fates", "since"),
    [
        ("." * 20, 0.0),
        ("x" * 12 + "..", None),
        ("x" * 12 + "...", 11.5),
        ("." * 49 + "x" + "." * 149, None),
        ("." * 49 + "x" + "." * 150, 49.5),
    ],
)
def test_a_url_is_stable_after_enough_successes_since_the_last_loss(fates: str, since: float | None) -> None:
    assert stable_since(records(fates)) == since


@pytest.mark.parametrize(("since", "share"), [(0.0, "2 of 6"), (3.0, "1 of 3"), (5.0, "2 of 6"), (99.0, "2 of 6")])
def test_instability_is_reported_for_a_period_with_losses(since: float, share: str) -> None:
    assert str(describe_instability(records(".x..x."), since)).startswith(
        f"{share} requests were lost before the deploy"
    )


@pytest.mark.parametrize(
    ("leads_to", "path"),
    [
        ("http://shop:8080/en/?a=1", "/en/?a=1"),
        ("http://shop:8080/", ""),
        ("https://shop:8080/en/", ""),
        ("http://shop/en/", ""),
        ("mailto:x", ""),
    ],
)
def test_only_a_redirect_within_the_origin_changes_the_path(leads_to: str, path: str) -> None:
    assert path_at(parse_settings({"url": "http://shop:8080/", "rate": 20.0}), leads_to) == path


def test_the_service_may_have_another_name_than_the_url() -> None:
    settings = parse_settings({"url": "http://127.0.0.1:8080/", "rate": 20.0, "headers": {"host": "shop.example"}})
    assert path_at(settings, "http://shop.example/login") == "/login"


def test_an_ignored_proxy_variable_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://proxy:3128")
    monkeypatch.setenv("no_proxy", "intern.example")
    monkeypatch.delenv("https_proxy", raising=False)
    hosts = ("shop.example", "intern.example", "localhost", "127.0.0.1", "[::1]")
    assert [unused_proxy("http", host) for host in hosts] == ["http_proxy", "", "", "", ""]
    assert unused_proxy("https", "shop.example") == ""


def test_the_advised_rate_is_just_below_the_rate_limit() -> None:
    limited = [
        ClientRecord(str(n), "", n / 40, 0.0, request_class="answered" if n % 4 else "http-error", status=429)
        for n in range(401)
    ]

    assert "use rate=24, " in str(describe_instability(limited, 0.0))
