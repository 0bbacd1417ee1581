"""A Locust file in a container uses its project, the packages beside pytest, and pytest's variables."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.load.generator import LoadFailed
from tests.cluster.conftest import QUICK

pytestmark = pytest.mark.cluster

VISITORS = """
import importlib.metadata, os
import tabulate
from locust import HttpUser, constant, task
from shop.routes import HOME
from yaml import CLoader

assert importlib.metadata.version("tabulate")
assert (os.environ["REGION"], os.environ["TENANT"]) == ("inherited", "given")

class Visitor(HttpUser):
    wait_time = constant(0.1)

    @task
    def home(self):
        self.client.get(HOME, headers={"Connection": "close"})
"""
FILES = {
    "load/visitors.py": VISITORS,
    "load/broken.py": "import tabulate, yaml, not_installed",
    "src/shop/routes.py": "HOME = open('data/home.txt').read()",
    "data/home.txt": "/",
    "flask.py": "raise RuntimeError('the project shadows a dependency of Locust')",
}


@pytest.mark.usefixtures("docker_may_lose")
def test_a_locust_file_imports_what_plain_locust_would(
    deploy: Callable[..., Service], load: Load, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path / "src")
    monkeypatch.setenv("REGION", "inherited")
    monkeypatch.setenv("TENANT", "inherited")
    web = deploy(replicas=1, order="start-first", env=QUICK)

    message = r"load/broken\.py:1: .*'not_installed'; install its package beside pytest"
    with pytest.raises(LoadFailed, match=message), load(web, locustfile="load/broken.py"):
        pytest.fail("there is no load")
    with load(web, locustfile="load/visitors.py", users=3, env={"TENANT": "given"}) as run:
        web.update(image="docker-swarm-test:2")

    assert run.versions == {"1", "2"}
