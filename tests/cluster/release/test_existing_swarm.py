"""`swarm-rollout check --context` tests a running swarm in place, and leaves its objects unchanged."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.cluster.existing import connect
from pytest_swarm.cluster.lifecycle.lasting_link import lasting_socket
from pytest_swarm.cluster.lifecycle.persistent import find
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.runtime.host.engine_client import connect_node
from pytest_swarm.runtime.progress import Progress

if TYPE_CHECKING:
    import docker

pytestmark = pytest.mark.cluster

NAME = "staging"
COMMAND_SECONDS = 300.0


def run(*arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "pytest_swarm", *arguments],
        capture_output=True,
        text=True,
        timeout=COMMAND_SECONDS,
        check=False,
        env={**os.environ, **environment},
    )


@pytest.fixture(params=["orchestrator", "docker"], scope="module")
def staging(request: pytest.FixtureRequest, swarm_host: docker.DockerClient) -> Iterator[Path]:
    """The socket of a manager of an existing swarm."""
    created = run("cluster", "create", "--name", NAME, "--nodes", "3", "--engine", request.param)
    assert created.returncode == 0, created.stderr
    try:
        yield lasting_socket(find(swarm_host, NAME), "n1")
    finally:
        assert run("cluster", "rm", NAME).returncode == 0


def contents(api: Any) -> dict[str, Any]:
    """The swarm's objects, without the fields that an update changes temporarily."""
    return {
        "services": sorted((each["ID"], json.dumps(each["Spec"], sort_keys=True)) for each in api.services()),
        "networks": sorted((each["Id"], each["Name"]) for each in api.networks()),
        "secrets": sorted((each["ID"], str(each["Spec"])) for each in api.secrets()),
        "nodes": sorted((each["ID"], str(each["Spec"])) for each in api.nodes()),
    }


def test_an_update_is_tested_and_restored(staging: Path, tmp_path: Path) -> None:
    # Keep the context that `docker context create` writes out of the user's configuration.
    environment = {"DOCKER_CONFIG": str(tmp_path / "docker")}
    subprocess.run(
        ["docker", "context", "create", NAME, "--docker", f"host=unix://{staging}"],
        check=True,
        capture_output=True,
        env={**os.environ, **environment},
    )
    with contextlib.closing(connect_node(staging)) as client:
        client.api.create_secret("key", b"of the door")
        client.services.create(
            "docker-swarm-test:1",
            name="shop_web",
            command=["/docker-swarm-test"],
            env=["BLOCK_SECONDS=0.1"],
            mode={"Replicated": {"Replicas": 2}},
            endpoint_spec={"Ports": [{"PublishedPort": 8080, "TargetPort": 8080, "PublishMode": "host"}]},
        )
        before = contents(client.api)

        arguments = ("--update", "shop_web=docker-swarm-test:2", "--restore", "--report-dir", str(tmp_path))
        result = run("check", "--context", NAME, *arguments, **environment)

        assert contents(client.api) == before
    assert "shop_web is updated from docker-swarm-test:1 to docker-swarm-test:2, and back afterwards" in result.stderr
    # On Docker, some requests may hit a starting task, and the command reports that.
    assert result.returncode in (0, 1), result.stdout + result.stderr
    (report,) = json.loads((tmp_path / "summary.json").read_text())["runs"]
    assert report["valid"]
    assert report["sent"] > 100


def test_faults_are_reverted(staging: Path) -> None:
    with contextlib.closing(connect_node(staging)) as client:
        client.services.create(
            "docker-swarm-test:1",
            name="shop_cache",
            command=["/docker-swarm-test"],
            mode={"Replicated": {"Replicas": 3}},
        )
        before = contents(client.api)

        with connect("", f"unix://{staging}", "", Progress(None), allow_faults=True) as swarm:
            cache = swarm.service("shop_cache")
            cache.wait_converged()
            drained = next(name for name in cache.nodes() if name != "n1")
            swarm.drain(drained)
            assert drained not in cache.nodes()

            (task, *_) = [each for each in cache.tasks() if is_running(each) and swarm.node_of(each).name == "n1"]
            swarm.kill_task(task)
            running = [each["ID"] for each in cache.tasks() if is_running(each)]
            assert len(running) == 3
            assert task["ID"] not in running

        assert contents(client.api) == before
