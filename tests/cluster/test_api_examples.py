"""Runs the examples in the API's docstrings verbatim, each as a test file of a copy of the example shop."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from pytest_swarm import Cluster
from pytest_swarm.cluster.lifecycle.link import SOCKET_NAME
from tests.cluster.correct_service import write_build_folder
from tests.cluster.example_shop import SHOP, commit, copy_shop
from tests.manual.api import docstring_examples

pytestmark = [pytest.mark.cluster, pytest.mark.weekly, pytest.mark.timeout(1800)]

SOURCES = {name: example.source for name, example in docstring_examples().items()}
CONFTEST = SOURCES.pop("swarm_images")
ON_STAGING = "ExistingSwarm_stack"
WATCHING = [name for name, source in SOURCES.items() if "deploy.sh" in source]
WITH_FIXTURES = [name for name, source in SOURCES.items() if "@pytest.fixture" in source]
"""Each needs a session of its own, because its fixtures outlast its tests."""
SHARING = [name for name in SOURCES if name not in (ON_STAGING, *WATCHING, *WITH_FIXTURES)]
ON_STACKS = [name for name in SHARING if "deploy_stack" in SOURCES[name]]
ON_SERVICES = [name for name in SHARING if name not in ON_STACKS]


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory, swarm_host, swarm_sample_images: Mapping[str, Path]) -> Path:
    subprocess.run([sys.executable, SHOP / "build_images.py"], check=True)
    folder = copy_shop(tmp_path_factory.mktemp("examples") / "shop", swarm_host)
    for version in ("1", "2"):
        (folder / f"v{version}").mkdir()
        write_build_folder(folder / f"v{version}", swarm_sample_images[f"docker-swarm-test:{version}"])
    (folder / "conftest.py").write_text(CONFTEST)
    for name, source in SOURCES.items():
        (folder / f"test_api_{name}.py").write_text(source)
    # Otherwise these files would be changes of the release from `main`.
    (folder / ".gitignore").write_text("__pycache__\n.swarm\n.deployed\n")
    commit(folder)
    return folder


def run_examples(project: Path, names: list[str], *options: str) -> None:
    files = [f"test_api_{name}.py" for name in names]
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("SWARM_", "PYTEST_"))}
    command = [sys.executable, "-m", "pytest", "-vv", "-rA", *options, *files]

    result = subprocess.run(command, cwd=project, env=environment, stdout=subprocess.PIPE, text=True, check=False)

    sys.stdout.write(result.stdout)  # pytest shows it if the test fails
    assert result.returncode == 0
    assert [file for file in files if f"PASSED {file}::" not in result.stdout] == []


@pytest.mark.parametrize("names", [ON_SERVICES, ON_STACKS], ids=["services", "stacks"])
def test_the_examples_that_share_a_cluster(project: Path, names: list[str]) -> None:
    run_examples(project, names, "--swarm-nodes=4")


@pytest.mark.parametrize("name", WITH_FIXTURES)
def test_an_example_with_fixtures(project: Path, name: str) -> None:
    run_examples(project, [name], "--swarm-nodes=1")


@pytest.mark.parametrize("name", WATCHING)
def test_an_example_that_watches_a_deploy(project: Path, name: str, request: pytest.FixtureRequest) -> None:
    request.addfinalizer(lambda: subprocess.run([project / "deploy.sh", "stop"], check=True))
    subprocess.run([project / "deploy.sh", "1"], check=True)

    run_examples(project, [name])


def test_the_example_for_an_existing_swarm(project: Path, swarm: Cluster) -> None:
    swarm.deploy_stack(project / "compose.yml", name="shop")
    socket = swarm.directory / swarm.nodes[0].name / SOCKET_NAME

    run_examples(project, [ON_STAGING], f"--swarm-host=unix://{socket}")
