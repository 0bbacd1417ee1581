"""A team that deploys with Compose gets from a failed test to a lossless deploy."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_swarm import BudgetBroken
from tests.cluster.example_shop import SHOP, commit, copy_shop, edit
from tests.manual.tutorials import RECIPES

pytestmark = pytest.mark.timeout(600)
COMPOSE = """\
version: "3.8"
services:
  web:
    image: shop:${TAG:-1}
    build: .
    command: python3 web.py
    ports: ["8080:8080"]
"""
FOR_A_SWARM = """\
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('127.0.0.1', 8080))"]
      interval: 1s
      start_period: 30s
    deploy:
      update_config: {order: start-first}
"""
LOCK = 'import orders, fcntl\nfcntl.flock(own := open("/data/store", "w"), fcntl.LOCK_EX)'


@pytest.fixture
def shop(tmp_path, swarm_host, monkeypatch) -> Path:
    folder = copy_shop(tmp_path / "shop", swarm_host)
    (folder / "compose.yml").write_text(COMPOSE)
    commit(folder)
    monkeypatch.chdir(folder)
    return folder


@pytest.mark.loss_budget(lost=0)
def test_the_override_file_makes_the_next_run_pass(swarm, load, shop):
    (shop / "compose.yml").write_text(COMPOSE + "    healthcheck: {disable: true}\n")
    commit(shop)
    edit(shop / "app/web.py", 'os.environ["RELEASE"]', '"next"')
    stack = swarm.deploy_stack("compose.yml", from_ref="main")
    with pytest.raises(BudgetBroken, match="`docker compose up` ignores"), load(stack, rate=20) as run:
        stack.release()
    stack.remove()

    (override,) = run.folder.glob("compose.fixes-*.yml")
    assert 'version: "3.8"' in override.read_text()  # `docker stack deploy` refuses any other
    stack = swarm.deploy_stack("compose.yml", override, from_ref="main")
    with load(stack, rate=20) as run:
        stack.release()

    assert run.result.status == "passed"
    assert stack["web"].inspect()["Spec"]["TaskTemplate"]["ContainerSpec"]["Healthcheck"]["Test"][0] == "CMD"


@pytest.mark.loss_budget(lost=0)
def test_a_single_writer_is_not_advised_to_start_first(swarm, load, shop):
    (shop / "compose.yml").write_text(COMPOSE + '    volumes: ["data:/data"]\nvolumes:\n  data:\n')
    edit(shop / "app/web.py", "import orders", LOCK)
    commit(shop)
    edit(shop / "compose.yml", "    build:", "    environment: {MODE: next}\n    build:")
    stack = swarm.deploy_stack("compose.yml", from_ref="main")

    with pytest.raises(BudgetBroken), load(stack, rate=20) as run:
        stack.release()

    (cause,) = run.causes
    assert "exclusive lock on /data/store" in cause.advice
    assert "(environment)" in cause.advice
    assert not list(run.folder.glob("*.yml"))


def test_the_recipe_for_a_swarm_of_one_node_loses_nothing(swarm, tmp_path, request):
    subprocess.run([sys.executable, SHOP / "build_images.py"], check=True)
    swarm.load_images({name: name for name in ("shop:1", "shop:3")})
    (tmp_path / "compose.yml").write_text(COMPOSE + FOR_A_SWARM)
    node = swarm.nodes[0]
    host, port = node.forward(8080)
    programs = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    environment = {
        **os.environ,
        "DOCKER_HOST": f"unix://{swarm.directory / node.name / 'docker.sock'}",
        "PATH": programs,
    }

    def run(command: str) -> str:
        command = command.replace("127.0.0.1:8080", f"{host}:{port}")
        done = subprocess.run(
            ["sh", "-c", command], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    deploy, watch = (line.removeprefix("$ ") for line in RECIPES.read_text().splitlines() if line.startswith("$ TAG="))
    request.addfinalizer(lambda: run("docker stack rm shop"))
    run(deploy)

    assert "PASSED" in run(watch)
