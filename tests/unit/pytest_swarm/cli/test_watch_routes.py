"""A load of many routes, against a server on the loopback."""

from __future__ import annotations

import contextlib
import dataclasses
import io
import re
from collections import Counter
from pathlib import Path

import pytest

from pytest_swarm.load.routes import RouteSettings
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig
from pytest_swarm.measure.url_target import UrlTarget
from pytest_swarm.measure.url_workload import WatchOptions, url_workload
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.progress import Progress
from swarm_loadgen.masking import Mask
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server

HOME = RouteSettings(path="/", name="/")
LOG = RouteSettings(path="/checks/tokenword/log?k=queryword", headers={"Cookie": "s=cookieword"}, name="/checks/*/log")
ADD = RouteSettings(
    method="POST",
    path="/add/{id}",
    headers={"Content-Length": "1", "x-shop": "routeword"},
    body=b"name=n-{id}&password=bodyword",
    expect=frozenset({302}),
    name="/add/*",
)
SECRETS = "tokenword queryword cookieword routeword bodyword"


def test_routes_are_sent_in_turn_with_their_own_statuses_and_no_secret_is_recorded(tmp_path: Path) -> None:
    seen: list[Received] = []
    state = {"version": "1"}

    def respond(request: Received) -> Reply:
        seen.append(request)
        headers = {"X-Version": state["version"], "Content-Type": "text/html"}
        if request.method == "POST":
            return 302 if state["version"] == "1" else 200, {**headers, "Location": request.path}, ""
        return 200, headers, f"<title>{SECRETS}</title>"

    def deploy(_: UrlTarget) -> ChangeOutcome:
        state["version"] = "2"
        return ChangeOutcome()

    options = WatchOptions(rate=100, after=0.5)
    target = UrlTarget(options, Console(Progress(io.StringIO()), is_quiet=True))
    with function_server(respond) as port, contextlib.closing(target):
        workload = url_workload({"url": f"http://127.0.0.1:{port}/unused", "headers": {"X-Shop": "7"}}, options)
        workload = dataclasses.replace(workload, routes=(HOME, HOME, LOG, HOME, ADD))
        result = Measurement(target, workload, MeasureConfig("routes", tmp_path)).run(deploy)

    records = sorted((each.record for each in result.ledger.entries), key=lambda each: each.request_id)
    assert [each.path for each in records[:8]] == ["/", LOG.name, ADD.name, "/", "/", LOG.name, "/", ADD.name]
    assert {(each.record.path, each.record.status) for each in result.ledger.losses} == {(ADD.name, 200)}
    assert not result.ledger.changes
    posts = [each for each in seen if each.method == "POST"]
    markers = Counter(each.path.removeprefix("/add/") for each in posts)
    assert set(markers.values()) == {1}
    assert all(re.fullmatch("[a-z][a-z0-9]{11}", each) for each in markers)
    assert [each.body for each in posts] == [f"name=n-{each}&password=bodyword" for each in markers]
    assert {(each.headers.get("X-Shop"), each.headers.get("x-shop")) for each in posts} == {(None, "routeword")}
    written = "".join(each.read_text() for each in tmp_path.iterdir()) + repr(workload) + repr(workload.routes)
    assert [each for each in (*SECRETS.split(), *markers) if each in written] == []


def test_the_number_of_routes_is_limited() -> None:
    with pytest.raises(ValueError, match="at most 5000 routes, 300 of them distinct"):
        LoadSettings(routes=tuple(RouteSettings(path=f"/{each}", name="/*") for each in range(301)))


def test_a_mask_of_many_values_hides_the_last_one_too() -> None:
    mask = Mask.of(f"secret-{each}-word" for each in range(3000))

    assert mask("a secret-2999-word and secret-0-word") == "a * and *"
