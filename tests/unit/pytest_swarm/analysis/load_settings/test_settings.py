"""The keywords of a load are validated, and reach the generator as its configuration."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.load_settings.keywords import LoadOptions
from pytest_swarm.analysis.load_settings.settings import MAX_LOAD_SECONDS, BadLoad, LoadSettings, parse_settings
from pytest_swarm.analysis.load_settings.validation import check_path
from pytest_swarm.load.generator_config import build_config, builtin_workload, user_workload
from pytest_swarm.runtime.errors import message_of
from pytest_swarm.runtime.messages import Dialect
from swarm_loadgen.config import ClosedLoad, Config, OpenLoad, UrlClients
from swarm_loadgen.locust_command import locust_arguments
from tests.unit.pytest_swarm.locust_runs import ROOT

LOCUSTFILES = ROOT / "swarm_loadgen" / "locustfiles"


def config(url_clients: UrlClients | None = None, **keywords: Any) -> Config:
    """Return the configuration as the generator reads it."""
    settings = parse_settings(keywords)
    file = settings.locustfile
    workload = (
        user_workload(settings, f"/user/{file.name}", "n1:80") if file else builtin_workload(settings, url_clients)
    )
    written = build_config(settings, workload, "load1", "control:80", "/files", "/results")
    read = Config.from_json(written.to_json())
    assert read == written
    return read


def command(**keywords: Any) -> list[str]:
    return locust_arguments(config(**keywords))


def test_json_is_posted_with_its_content_type() -> None:
    settings = parse_settings({"json": {"order": "{id}"}})
    own_type = parse_settings({"json": [], "headers": {"content-type": "application/ld+json"}})

    assert (settings.method, settings.body) == ("POST", b'{"order": "{id}"}')
    assert settings.headers == {"Content-Type": "application/json"}
    assert (own_type.body, own_type.headers) == (b"[]", {"content-type": "application/ld+json"})


def test_users_can_run_for_a_duration() -> None:
    settings = parse_settings({"users": 5, "duration": "10s"})

    assert (settings.users, settings.rate, settings.requests, settings.deadline) == (5, None, None, 10)
    assert not settings.is_open_ended


def test_the_type_hints_cover_every_keyword() -> None:
    settings = {field.name for field in dataclasses.fields(LoadSettings)}

    derived = {"routes", "masked", "on_overload", "follows_redirects", "accepted", "left_to_file"}
    assert LoadOptions.__annotations__.keys() - {"json"} == settings - derived


def test_settings_are_read_as_people_write_them() -> None:
    closed = parse_settings({"read_timeout": "1m", "method": "get", "targets": "n1", "port": "80"})
    own = parse_settings({"locustfile": "a.py", "requests": None, "env": {"A": 1}, "options": "--shop 7"})

    assert (closed.read_timeout, closed.method, closed.targets, closed.port) == (60, "GET", ("n1",), 80)
    assert (own.env, own.options) == ({"A": "1"}, ("--shop", "7"))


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


@pytest.mark.parametrize("keywords", [{"requests": None}, {"rate": 20}, {"locustfile": "f.py"}], ids=str)
def test_a_load_without_an_end_lasts_until_the_change_is_over(keywords: dict[str, Any]) -> None:
    settings = parse_settings(keywords)

    assert settings.is_open_ended
    assert settings.deadline == MAX_LOAD_SECONDS
    assert parse_settings({"requests": None, "deadline": 60}).deadline == 60
    assert config(**keywords).stop_file == "/files/stop"
    if "locustfile" not in keywords:
        assert config(**keywords).requests is None


@pytest.mark.parametrize("keywords", [{}, {"rate": 20, "duration": 9}, {"locustfile": "f.py", "duration": 9}], ids=str)
def test_a_load_with_an_end_is_not_stopped(keywords: dict[str, Any]) -> None:
    assert not parse_settings(keywords).is_open_ended


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"rate": 20, "duration": 30, "users": 10}, "rate and duration define an open load: .* or remove users, "),
        (
            {"rate": 20, "duration": 30, "users": 1, "requests": 2},
            "remove them, or remove users and requests, which only",
        ),
        ({"rate": 20, "duration": 30, "deadline": 9}, "remove deadline"),
        ({"rate": 20, "duration": 0}, "duration is 0: expected a number above 0, or None"),
        ({"duration": 30}, "rate is None: expected a number above 0 for an open load"),
        ({"rate": 0, "duration": 30}, "rate is 0: expected a number above 0 for an open load"),
        ({"rate": -1, "duration": 30}, "rate is -1: expected a number above 0"),
        ({"requests": 2.5}, "requests is 2.5: expected an integer"),
        (
            {"body_seconds": 2.0},
            "body is missing: add it or method='POST', or remove body_seconds",
        ),
        (
            {"locustfile": "f.py", "method": "PUT"},
            "locustfile defines its own requests: remove method",
        ),
        ({"locustfile": "f.py", "duration": 0}, "duration is 0: expected a number above 0, or None"),
        ({"path": "shop"}, "path is 'shop': expected at most 8000 characters that begin with '/'"),
        ({"path": "/a b"}, "percent-encoded"),
        ({"path": "/\r\nX-Admin: 1"}, "percent-encoded"),
        ({"scheme": "ftp"}, "scheme is 'ftp': expected one of http, https"),
        ({"expect": "2xx"}, r"expect is '2xx': expected statuses such as 200, \(200, 307\) or '200-399'"),
        ({"expect": range(10**12)}, "expect is range"),
        ({"expect": ()}, "expect is"),
        ({"body": {"a": 1}}, r"body is a dict: expected text or bytes, or use json="),
        ({"body": "x", "body_bytes": 9}, "both set the body: remove body_bytes"),
        ({"headers": {"A": "1\r\nB: 2"}}, "headers has a value for A that cannot be sent"),
        ({"headers": {"X-Request-ID": "7"}}, "headers has X-Request-ID: remove it, the load uses it to number"),
        ({"headers": {"A": "x" * 17000}}, "headers is too long: expected at most 16384"),
        ({"scheme": "https", "first_source_port": 9}, "first_source_port does not work with TLS"),
        ({"tags": "smoke"}, "locustfile is missing: add locustfile=, or remove tags"),
        ({"locustfile": "f.py", "duration": 9, "env": {"PYTHONPATH": "x"}}, "env has PYTHONPATH: remove it"),
        ({"locustfile": "f.py", "duration": 9, "options": ["-u", "3"]}, "options has -u: use users= instead"),
        ({"locustfile": "f.py", "duration": 9, "options": ["--processes=2"]}, "options has --processes: use workers="),
        ({"locustfile": "f.py", "duration": 9, "tags": ["-x"]}, "tags is empty or has an invalid tag"),
        ({"url": "ftp://shop"}, "url is 'ftp://shop': expected one such as https://shop.example/orders"),
        ({"url": "http://shop/\r\nA: 1"}, "url is"),
        ({"url": "https://me:secret@shop/"}, "url contains credentials: .* Authorization header with headers="),
        ({"url": "https://me:secret@shop:port/?a=secret"}, "url is 'https://shop:port/': expected one such as"),
        ({"url": "me:secret@shop:port"}, "url is 'shop:port': expected one such as"),
        ({"path": "/a?b=secret word"}, r"path is '/a\?...': expected at most"),
        ({"url": "https://shop/", "path": "/orders"}, "url includes the scheme and the path: remove path"),
        ({"url": "https://shop/", "connect_to": "8443"}, "connect_to is '8443': expected HOST1:PORT1:HOST2:PORT2"),
        ({"url": "https://shop/", "cacert": "ca.pem"}, "cacert has no certificate: expected a PEM file"),
        ({"url": "http://shop/", "cacert": "ca.pem"}, "cacert applies only to an https URL"),
        ({"connect_to": "::n1:"}, "url is missing: add url=.*, or remove connect_to"),
        ({"contains": ""}, "contains is '': expected text"),
        ({"contains": "x", "method": "HEAD"}, "contains needs a body, which a response to HEAD lacks"),
        ({"contains": "x", "headers": {"Accept-Encoding": "zstd"}}, "contains cannot read pages in zstd"),
        ({"locustfile": "f.py", "json": {}}, "locustfile defines its own requests: remove json$"),
        ({"locustfile": "f.py", "expect": {409: "/book"}}, "expect has the route 409: expected one such as"),
        ({"expect": {"/book": 409}}, "expect names routes, which only a Locust file has"),
        ({"json": {}, "body": "a"}, "json already sets the body: remove body"),
        ({"json": {1j}}, "json cannot be encoded: Object of type set"),
        ({"users": 2, "duration": 3, "requests": 4}, "duration already ends the load: remove it, or requests"),
        ({"user": 3}, "a load has no setting 'user': did you mean users"),
    ],
)
def test_invalid_settings_are_explained(keywords: dict[str, Any], message: str) -> None:
    with pytest.raises(BadLoad, match=message) as caught:
        parse_settings(keywords)
    assert "secret" not in str(caught.value)


def test_a_front_end_respells_settings_but_not_the_user_s_text() -> None:
    class Flags(Dialect):
        def name(self, setting: str) -> str:
            return f"--{setting}"

    with pytest.raises(BadLoad) as caught:
        parse_settings({"expect": "{name.path}"})
    assert message_of(caught.value, Flags()).startswith("--expect is '{name.path}': expected statuses")
    with pytest.raises(ValueError, match="websocket is 'chat': expected"):
        check_path("chat", name="websocket")


def test_a_failed_assertion_shows_no_secrets_of_a_load() -> None:
    private = {"url": "https://shop/?a=secret", "headers": {"Cookie": "secret"}, "body": "secret"}

    assert "secret" not in repr(parse_settings(private)) + repr(parse_settings({"path": "/?a=secret"}))
    assert "secret" not in repr(parse_settings({"locustfile": "f.py", "options": ["--key", "secret"]}))


def test_each_kind_has_its_locust_file() -> None:
    closed, opened = command(users=3, requests=9), command(rate=20, duration=2)

    assert f"{LOCUSTFILES}/closed_load.py" in closed
    assert closed[closed.index("-u") + 1] == "3"
    assert f"{LOCUSTFILES}/open_load.py" in opened
    assert opened[opened.index("-u") + 1] == "1"


def test_a_user_s_locust_file_runs_with_the_recorder() -> None:
    theirs = command(locustfile="load/theirs.py", users=3, duration=12.5, read_timeout=4)

    assert parse_settings({"locustfile": "load/theirs.py"}).locustfile == Path("load/theirs.py")
    assert theirs[theirs.index("-f") + 1] == f"/user/theirs.py,{LOCUSTFILES}/recorder.py"
    assert "--host" not in theirs
    assert theirs[theirs.index("--run-time") + 1] == "13s"
    assert theirs[theirs.index("--stop-timeout") + 1] == "18s"


def test_the_user_s_arguments_come_first() -> None:
    """The last occurrence of an option wins."""
    theirs = command(
        locustfile="f.py", options=["--shop", "7"], tags="smoke", exclude_tags=["slow", "wip"], scheme="https"
    )

    assert theirs[:8] == ["--shop", "7", "--tags", "smoke", "--exclude-tags", "slow", "wip", "-f"]


@pytest.mark.parametrize("name", ["a,b.py", "f.py ", "shoppers"])
def test_a_file_name_that_locust_rejects_is_loaded_by_its_path(name: str) -> None:
    theirs = command(locustfile=name, duration=9)

    assert theirs[theirs.index("-f") + 1].startswith(f"{LOCUSTFILES}/by_path.py,")


def test_a_body_makes_a_post_and_reaches_the_generator() -> None:
    keywords: dict[str, Any] = {"body": "{}", "headers": {"Accept": "text/html"}, "expect": (200, 404)}
    route = config(**keywords).route

    assert parse_settings(keywords).request.to_json() == {
        "expect": [200, 404],
        "headers": {"Accept": "text/html"},
        "body": "e30=",
    }
    assert parse_settings({}).request.to_json() == {}
    assert (route.method, route.request.body, route.request.expect) == ("POST", b"{}", {200, 404})
    assert config(body="").route.request.body == b""


@pytest.mark.parametrize(
    ("expect", "statuses"),
    [(307, {307}), ([200, 404], {200, 404}), (range(200, 203), {200, 201, 202}), ("200-201, 404", {200, 201, 404})],
)
def test_good_statuses_have_several_forms(expect: Any, statuses: set[int]) -> None:
    assert parse_settings({"expect": expect}).expect == statuses


def test_settings_reach_the_generator() -> None:
    closed = config(users=3, keep_alive=True, first_source_port=20000)
    clients = UrlClients("/files/rate", 4)

    assert closed.workload == ClosedLoad(users=3, failure_pause=0.2, first_source_port=20000)
    assert (closed.targets_file, closed.stop_file, closed.keep_alive) == ("/files/targets", "/files/stop", True)
    assert config(clients, rate=20).workload == OpenLoad(rate=20, late_after=0.5, assets=False, url_clients=clients)
