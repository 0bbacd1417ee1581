"""A load of many routes, against a server on the loopback."""

from __future__ import annotations

import contextlib
import dataclasses
import io
import re
from collections import Counter
from pathlib import Path

import pytest

from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings
from pytest_swarm.load.generator_config import build_config, builtin_workload
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.watch.url_target import UrlTarget
from pytest_swarm.watch.url_workload import WatchOptions, url_workload
from swarm_loadgen.config import Config
from swarm_loadgen.masking import Mask
from swarm_loadgen.routes import Routes
from tests.unit.pytest_swarm.function_server import Received, Reply, function_server
from tests.unit.pytest_swarm.rollouts import EXPLAINERS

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


def test_each_route_is_sent_once_before_the_cycle_and_writes_alternate_with_them() -> None:
    settings = parse_settings({"rate": 1, "path": "/w/{id}", "read_back": "/r/{id}?k=readword"})
    settings = dataclasses.replace(settings, routes=(HOME, HOME, LOG, ADD))
    config = build_config(settings, builtin_workload(settings), "run", "", "", "")
    routes = Routes(Config.from_json(config.to_json()))

    sent = [routes.next(number) for number in range(1, 15)]

    assert {(route.name, is_write) for route, is_write in sent[::2]} == {("/w/{id}", True)}
    assert [route.name for route, _ in sent[1::2]] == ["/", LOG.name, ADD.name, "/", "/", LOG.name, ADD.name]
    assert routes.mask(f"{SECRETS} readword {sent[0][0].path}") == "* * * * * * /w/*"


@pytest.mark.soak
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
        result = Measurement(target, workload, MeasureConfig("routes", tmp_path, explainers=EXPLAINERS)).run(deploy)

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
