"""A load is open or closed, and Locust is told so."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any, get_type_hints

import pytest

from pytest_swarm.load.settings import (
    LONGEST_SECONDS,
    BadLoad,
    LoadOptions,
    LoadSettings,
    locust_command,
    own_file_command,
    parse_settings,
)


def command(**words: Any) -> list[str]:
    return locust_command(parse_settings(words), "load1", "/files/targets", "control:80", "/files", "/results")


def test_an_editor_knows_every_keyword() -> None:
    settings = {field.name: get_type_hints(LoadSettings)[field.name] for field in dataclasses.fields(LoadSettings)}

    # Its path may be said as a text.
    assert get_type_hints(LoadOptions) == {**settings, "locustfile": str | Path | None}


def test_a_closed_load_is_the_default() -> None:
    assert parse_settings({}) == LoadSettings(users=10, requests=500)
    assert parse_settings({"users": 3, "requests": 7}).warm_up == 3
    assert parse_settings({"users": 3, "requests": 2}).warm_up == 2


@pytest.mark.parametrize(("rate", "duration", "requests"), [(20, 30, 600), (0.1, 30, 3), (3, 0.5, 2), (0.1, 1, 1)])
def test_an_open_load_has_a_request_for_each_interval(rate: float, duration: float, requests: int) -> None:
    settings = parse_settings({"rate": rate, "duration": duration})

    assert (settings.users, settings.requests) == (0, requests)
    assert settings.deadline == duration + settings.late_after


def test_an_open_load_runs_after_a_second_s_worth_of_requests() -> None:
    assert parse_settings({"rate": 20, "duration": 30}).warm_up == 20
    assert parse_settings({"rate": 0.5, "duration": 30}).warm_up == 1
    assert parse_settings({"rate": 20, "duration": 0.5}).warm_up == 10


@pytest.mark.parametrize("words", [{"requests": None}, {"rate": 20}, {"locustfile": "f.py"}], ids=str)
def test_a_load_without_an_end_lasts_until_the_change_is_over(words: dict[str, Any]) -> None:
    settings = parse_settings(words)

    assert settings.lasts_until_done
    assert settings.deadline == LONGEST_SECONDS
    assert parse_settings({"requests": None, "deadline": 60}).deadline == 60
    if "locustfile" not in words:
        line = command(**words)
        assert line[line.index("--requests") + 1] == "0"
        assert line[line.index("--stop-file") + 1] == "/files/stop"


@pytest.mark.parametrize("words", [{}, {"rate": 20, "duration": 9}, {"locustfile": "f.py", "duration": 9}], ids=str)
def test_a_load_with_an_end_is_not_stopped(words: dict[str, Any]) -> None:
    assert not parse_settings(words).lasts_until_done


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ({"rate": 20, "duration": 30, "users": 10}, "open load, users and requests a closed one: leave out users, or"),
        ({"rate": 20, "duration": 30, "users": 1, "requests": 2}, "leave out users and requests, or rate and duration"),
        ({"rate": 20, "duration": 30, "deadline": 9}, "leave out deadline"),
        ({"rate": 20, "duration": 0}, "a duration or none, not rate=20, duration=0"),
        ({"duration": 30}, "needs a rate above 0, and a duration or none, not rate=None, duration=30"),
        ({"rate": 0, "duration": 30}, "needs a rate above 0, and a duration or none, not rate=0, duration=30"),
        ({"rate": -1, "duration": 30}, "not rate=-1, duration=30"),
        (
            {"body_seconds": 2.0},
            "only a POST carries a body: add method='POST', or leave out body_bytes and body_seconds",
        ),
        (
            {"locustfile": "f.py", "duration": 9, "path": "/"},
            "a locustfile of your own says itself what it sends: .* path",
        ),
        ({"locustfile": "f.py", "duration": 0}, "a locustfile needs a duration above 0, or none, not duration=0"),
        ({"path": "shop"}, "path is 'shop': expected at most 8000 characters that begin with '/'"),
        ({"path": "/a b"}, "percent-encoded"),
        ({"path": "/\r\nX-Admin: 1"}, "percent-encoded"),
        ({"method": "get"}, "method is 'get': expected one of GET, HEAD, POST"),
        ({"scheme": "ftp"}, "scheme is 'ftp': expected one of http, https"),
        ({"expect": "2xx"}, r"expect is '2xx': expected statuses such as 200, \(200, 307\) or '200-399'"),
        ({"expect": range(10**12)}, "expect is range"),
        ({"expect": ()}, "expect is"),
        ({"body": {"a": 1}}, r"body is a dict: expected text or bytes, for JSON json.dumps"),
        ({"body": "x", "body_bytes": 9}, "two bodies: leave out body_bytes"),
        ({"headers": {"A": "1\r\nB: 2"}}, "headers has a value for A that cannot be sent"),
        ({"headers": {"X-Request-ID": "7"}}, "headers has X-Request-ID: leave it out, the load numbers"),
        ({"headers": {"A": "x" * 17000}}, "headers are too long: expected at most 16384"),
        ({"scheme": "https", "first_source_port": 9}, "first_source_port works without TLS only"),
        ({"tags": "smoke"}, "tags are for a locustfile of your own"),
        ({"locustfile": "f.py", "duration": 9, "env": {"SWARM_RUN_ID": "x"}}, "env has SWARM_RUN_ID: leave it out"),
        (
            {"locustfile": "f.py", "duration": 9, "env": {"A": 1}},
            "env has a value for A that is no text: expected {'A'",
        ),
        ({"locustfile": "f.py", "duration": 9, "options": "--shop 7"}, "options is no list: expected one word each"),
        ({"locustfile": "f.py", "duration": 9, "options": ["-u", "3"]}, "options has -u: use users= instead"),
        ({"locustfile": "f.py", "duration": 9, "options": ["--processes=2"]}, "options has --processes: leave it out"),
        ({"locustfile": "f.py", "duration": 9, "tags": ["-x"]}, "tags has none, or one that is no word"),
        ({"url": "ftp://shop"}, "url is 'ftp://shop': expected one such as https://shop.example/orders"),
        ({"url": "http://shop/\r\nA: 1"}, "url is"),
        ({"url": "https://me:secret@shop/"}, "url has a user's name in it: leave it out, and send headers"),
        ({"url": "https://me:secret@shop:port/?a=secret"}, "url is 'https://shop:port/': expected one such as"),
        ({"url": "me:secret@shop:port"}, "url is 'shop:port': expected one such as"),
        ({"path": "/a?b=secret word"}, r"path is '/a\?...': expected at most"),
        ({"url": "https://shop/", "path": "/orders"}, "url says the path too: leave out path"),
        ({"url": "https://shop/", "connect_to": "8443"}, "connect_to is '8443': expected HOST1:PORT1:HOST2:PORT2"),
        ({"url": "https://shop/", "cacert": "ca.pem"}, "cacert has no certificate: expected the text of a PEM file"),
        ({"url": "http://shop/", "cacert": "ca.pem"}, "cacert is for a URL of https"),
        ({"connect_to": "::n1:"}, "without a URL, leave out connect_to, or add url="),
        ({"contains": ""}, "contains is '': expected a text"),
        ({"contains": "x", "method": "HEAD"}, "an answer to HEAD contains nothing"),
        ({"contains": "x", "headers": {"Accept-Encoding": "zstd"}}, "contains cannot read pages in zstd"),
        ({"locustfile": "f.py", "url": "http://shop/"}, "a locustfile of your own says itself .* leave out url$"),
        ({"user": 3}, "a load has no setting 'user'; it has users, requests, rate, "),
    ],
)
def test_what_makes_no_load_is_said(words: dict[str, Any], message: str) -> None:
    with pytest.raises(BadLoad, match=message) as caught:
        parse_settings(words)
    assert "secret" not in str(caught.value)


def test_a_failed_assertion_shows_no_secrets_of_a_load() -> None:
    private = {"url": "https://shop/?a=secret", "headers": {"Cookie": "secret"}, "body": "secret"}

    assert "secret" not in repr(parse_settings(private)) + repr(parse_settings({"path": "/?a=secret"}))
    assert "secret" not in repr(parse_settings({"locustfile": "f.py", "options": ["--key", "secret"]}))


def test_each_kind_has_its_locust_file() -> None:
    closed, opened = command(users=3, requests=9), command(rate=20, duration=2)

    assert "/files/swarm_loadgen/locustfiles/closed_load.py" in closed
    assert closed[closed.index("-u") + 1] == "3"
    assert "--rate" not in closed
    assert "/files/swarm_loadgen/locustfiles/open_load.py" in opened
    assert opened[opened.index("-u") + 1] == "1"
    assert opened[opened.index("--rate") + 1] == "20"
    assert "--failure-pause" not in opened


def test_a_locust_file_of_one_s_own_runs_beside_our_observer() -> None:
    settings = parse_settings({"locustfile": "load/theirs.py", "users": 3, "duration": 12.5, "read_timeout": 4})
    theirs = own_file_command(settings, "n1:80", "/user/theirs.py", "/files", "/results")

    assert settings.locustfile == Path("load/theirs.py")
    assert theirs[theirs.index("-f") + 1] == "/user/theirs.py,/files/swarm_loadgen/locustfiles/recorder.py"
    assert theirs[theirs.index("--host") + 1] == "http://n1:80"
    assert theirs[theirs.index("--run-time") + 1] == "13s"
    assert theirs[theirs.index("--stop-timeout") + 1] == "4s"


def test_what_a_locust_file_is_given_stands_before_what_the_load_needs() -> None:
    """Locust goes by what is said last."""
    words = {"options": ["--shop", "7"], "tags": "smoke", "exclude_tags": ["slow", "wip"], "scheme": "https"}
    theirs = own_file_command(
        parse_settings({"locustfile": "f.py", "duration": 9, **words}), "n1:80", "/u/f.py", "/f", "/r"
    )

    assert theirs[:8] == ["--shop", "7", "--tags", "smoke", "--exclude-tags", "slow", "wip", "--headless"]
    assert theirs[theirs.index("--host") + 1] == "https://n1:80"


@pytest.mark.parametrize("name", ["a,b.py", "f.py ", "shoppers"])
def test_a_name_that_locust_does_not_take_is_loaded_by_its_path(name: str) -> None:
    theirs = own_file_command(parse_settings({"locustfile": name, "duration": 9}), "n1:80", f"/user/{name}", "/f", "/r")

    assert theirs[theirs.index("-f") + 1].startswith("/f/swarm_loadgen/locustfiles/by_path.py,")


def test_a_body_makes_a_post_and_goes_into_a_file() -> None:
    settings = parse_settings({"body": "{}", "headers": {"Accept": "text/html"}, "expect": (200, 404)})

    assert settings.method == "POST"
    assert settings.request_message == {
        "expect": [200, 404],
        "headers": {"Accept": "text/html"},
        "body": "e30=",
    }
    told = locust_command(settings, "load1", "/files/targets", "control:80", "/files", "/results")
    assert told[told.index("--request-file") + 1] == "/files/request.json"
    assert "--request-file" not in command()


@pytest.mark.parametrize(
    ("expect", "statuses"),
    [(307, {307}), ([200, 404], {200, 404}), (range(200, 203), {200, 201, 202}), ("200-201, 404", {200, 201, 404})],
)
def test_good_statuses_are_said_in_several_ways(expect: Any, statuses: set[int]) -> None:
    assert parse_settings({"expect": expect}).expect == statuses


def test_settings_reach_locust() -> None:
    settings = LoadSettings(users=3, keep_alive=True, first_source_port=20000)
    command = locust_command(settings, "load1", "/files/targets", "10.0.0.9:8080", "/files", "/out")

    assert command[command.index("-u") + 1] == "3"
    assert command[command.index("--targets-file") + 1] == "/files/targets"
    assert command[command.index("--first-source-port") + 1] == "20000"
    assert "--keep-alive" in command
