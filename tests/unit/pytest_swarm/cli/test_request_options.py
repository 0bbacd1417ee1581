"""The request options, which are spelled as in curl, become the settings of a load."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings
from pytest_swarm.cli.request_options import add_request_options, request_keywords
from pytest_swarm.runtime.host.entry_point import CommandError


def keywords(*arguments: str) -> dict[str, object]:
    parser = argparse.ArgumentParser()
    add_request_options(parser)
    return request_keywords(parser.parse_args(arguments))


def load(*arguments: str) -> LoadSettings:
    return parse_settings(keywords(*arguments))


def test_no_option_gives_the_default_load() -> None:
    assert load() == parse_settings({"expect": "200-399"})


def test_all_options_together() -> None:
    settings = load(
        *["--url", "https://shop.example/orders?new=1", "--header", "Accept: text/html", "-H", "X-Name:  Zoë "],
        *["--method", "PUT", "--data", '{"item": 7}', "--contains", "ordered", "-k", "--expect", "201"],
        *["--connect-to", "shop.example:443::8443"],
    )

    assert settings.request.to_json() == {
        "scheme": "https",
        "expect": [201],
        "headers": {
            "Accept": "text/html",
            "X-Name": "Zoë",
            "Content-Type": "application/x-www-form-urlencoded",
            "Host": "shop.example",
        },
        "body": "eyJpdGVtIjogN30=",
        "contains": "ordered",
        "tls_name": "shop.example",
    }
    assert (settings.method, settings.path) == ("PUT", "/orders?new=1")
    assert settings.destination is not None
    assert settings.destination[:2] == ("shop.example", 8443)


def test_data_is_read_as_curl_reads_it(tmp_path: Path) -> None:
    file = tmp_path / "order.json"
    file.write_bytes(b'{"item":\r\n 7}\n')

    settings = load("--data", f"@{file}", "-d", "b=2", "-H", "content-type: application/json")

    assert (settings.method, settings.body) == ("POST", b'{"item": 7}&b=2')
    assert settings.headers == {"content-type": "application/json"}


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--header", "secret"], "a --header lacks its name or its colon: expected 'NAME: VALUE'"),
        (["-H", "A: 1", "-H", "a: 2"], "--header has 'a' twice"),
        (["--header", "A: 1\r\nB: 2"], "headers has a value for A that cannot be sent: expected one line of text"),
        (["--data", "@/none/such"], "/none/such cannot be read: No such file or directory"),
        (["--url", "https://shop/", "--cacert", __file__], "cacert has no certificate"),
        (["--url", "https://shop/", "--path", "/"], "remove path"),
    ],
)
def test_a_request_that_cannot_be_sent_is_reported_in_one_line(arguments: Any, message: str) -> None:
    with pytest.raises((CommandError, TypeError), match=message) as caught:
        load(*arguments)

    assert "\n" not in str(caught.value)
    assert "secret" not in str(caught.value)


def test_json_means_the_same_as_in_a_test() -> None:
    assert load("--json", '{"item": 7}') == parse_settings({"json": {"item": 7}, "expect": "200-399"})


def test_statuses_are_expected_by_route() -> None:
    by_route = keywords("--expect", "POST /book=409", "--expect", "POST /book=429", "--expect", "404")

    assert parse_settings({"locustfile": "f.py", **by_route}).accepted == {"*": (404,), "POST /book": (409, 429)}
    assert load("--expect", "201", "--expect", "202").expect == {202}
