"""Runs the documentation's examples verbatim on the shared cluster, with a fast sample service as the shop."""

from __future__ import annotations

import inspect
import json
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from pytest_swarm import BudgetBroken, Load
from pytest_swarm.cluster.local import Cluster
from tests.cluster.conftest import IMAGE, command_of
from tests.cluster.correct_service import write_build_folder
from tests.cluster.example_shop import SHOP
from tests.manual.documents import CHECKOUT, Example, examples
from tests.manual.tutorials import RECIPES, TUTORIALS

pytestmark = [pytest.mark.cluster, pytest.mark.shutdown_check]

EXAMPLES = {
    "docs/guide/loads.md": ("test_update", "test_orders_stay_fast"),
    "docs/guide/test-a-release.md": ("test_release_and_rollback_lose_nothing",),
    "docs/guide/what-a-pass-means.md": ("test_an_export_survives_a_stop",),
    "docs/reference/services.md": (
        "test_a_new_setting_loses_nothing",
        "test_a_rollback_between_two_batches",
    ),
}
COMPOSE_FILE = """
services:
  web: {image: "app:1", build: ., command: /shop, ports: ["8080:8080"], deploy: {replicas: 2}}
"""
LOCUSTFILE = """
from locust import HttpUser, constant, task

class Visitor(HttpUser):
    wait_time = constant(0.5)

    @task
    def index(self):
        self.client.get("/")
"""
CASES = [(path, name) for path, names in EXAMPLES.items() for name in names]


@pytest.fixture(scope="module")
def shop_images(tmp_path_factory: pytest.TempPathFactory, swarm: Cluster, swarm_images: Mapping[str, Path]) -> Path:
    """Load the sample service as the examples' images, as a correct service with the command /shop.

    Returns the build folder of the first version, which also has a compose file and a Locust file.
    """
    images = {}
    for version in ("1", "2"):
        folder = tmp_path_factory.mktemp(f"shop-{version}")
        write_build_folder(folder, swarm_images[f"docker-swarm-test:{version}"])
        images[f"app:{version}"] = folder
    swarm.load_images(images)
    (images["app:1"] / "compose.yml").write_text(COMPOSE_FILE)
    (images["app:1"] / "locustfile.py").write_text(LOCUSTFILE)
    return images["app:1"]


@pytest.mark.parametrize(("path", "name"), CASES, ids=[f"{path}::{name}" for path, name in CASES])
def test_an_example_runs(
    request: pytest.FixtureRequest,
    swarm: Cluster,
    load: Load,
    shop_images: Path,
    monkeypatch: pytest.MonkeyPatch,
    path: str,
    name: str,
) -> None:
    monkeypatch.chdir(shop_images)
    function = example_named(path, name)
    for mark in getattr(function, "pytestmark", ()):
        request.applymarker(getattr(pytest.mark, mark.name)(*mark.args, **mark.kwargs))
    given = {"swarm": swarm, "load": load}
    function(**{parameter: given[parameter] for parameter in inspect.signature(function).parameters})


def test_the_example_of_a_search_runs(swarm, load, disturbances, shop_images):
    example_named("docs/reference/search.md", "test_update")(swarm, load, disturbances)


def test_the_example_with_a_proxy_blames_the_inner_service(
    swarm: Cluster, load: Load, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A calling server stands in for nginx; test_pasted_fixes.py has the real one."""
    server = {"image": f"{IMAGE}:1", "command": command_of("calling_server.py")}
    services = {
        "nginx": {**server, "environment": {"CALLEE": "web"}, "ports": ["8080:8080"]},
        "web": {**server, "environment": {"CALLEE": "api"}},
        "api": {**server, "environment": {"BOOT": "1"}},
    }
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services}))
    monkeypatch.chdir(tmp_path)
    runs = []

    def recorded_load(*services, **settings):
        runs.append(load(*services, url="http://web.test/items", **settings))  # the servers' only route
        return runs[-1]

    with pytest.raises(BudgetBroken):
        example_named("docs/guide/read-a-failure.md", "test_release")(swarm, recorded_load)

    assert "1. At api, the only replica was stopped before its replacement was ready" in runs[0].explain()


@pytest.mark.gate
def test_every_example_with_a_test_is_covered() -> None:
    left_out = [example for example in examples("python") if "def test_" in example.source and not is_run(example)]
    # The examples of budgets have no body.
    # test_replay.py has the application that these examples need.
    left_out = [each for each in left_out if each.path.name != "version-skew.md"]
    # These pages have their own tests above.
    left_out = [example for example in left_out if example.path.name not in ("read-a-failure.md", "search.md")]
    # test_tutorials.py runs these pages as a whole.
    left_out = [example for example in left_out if example.path not in (*TUTORIALS, RECIPES)]
    left_out = [example for example in left_out if example.source != (SHOP / "test_release.py").read_text()]
    # test_service_options.py has a server with WebSockets.
    left_out = [each for each in left_out if "websocket=" not in each.source]
    assert [each.name for each in left_out if ": ..." not in each.source] == []


def is_run(example: Example) -> bool:
    names = EXAMPLES.get(str(example.path.relative_to(CHECKOUT)), ())
    return any(f"def {name}(" in example.source for name in names)


def example_named(path: str, name: str) -> Callable[..., None]:
    (example,) = [each for each in examples("python") if each.path == CHECKOUT / path and f"def {name}(" in each.source]
    namespace: dict[str, object] = {"pytest": pytest}
    code = compile("\n" * (example.line) + example.source, str(example.path), "exec")
    exec(code, namespace)
    function = namespace[name]
    assert callable(function)
    return function
