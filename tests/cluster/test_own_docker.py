"""Nodes run Docker 28 from a folder of its programs, and a daemon that cannot start is reported before any boot."""

from __future__ import annotations

import hashlib
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import docker
import pytest

from pytest_swarm.cluster.images.docker_packages import download_docker
from pytest_swarm.cluster.images.own_docker import REQUIRED
from pytest_swarm.cluster.lifecycle import persistent
from tests.cluster.test_cluster_command import run

pytestmark = [pytest.mark.cluster, pytest.mark.skipif(not shutil.which("apt-get"), reason="needs apt-get")]

SERVICE = "docker service create --quiet --no-resolve-image --mode global docker-swarm-test:1 /docker-swarm-test"
RUNNING = ("dockerd", "containerd", "containerd-shim-runc-v2")


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A folder with links to the required programs."""
    root = tmp_path_factory.mktemp("docker")
    download_docker("28", root, ["runc"])
    for package in root.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", package, root], check=True, timeout=300)
    for name in REQUIRED:
        (root / name).symlink_to(next(root.glob(f"usr/*bin/{name}")))
    yield root
    shutil.rmtree(root)


@pytest.fixture
def name() -> Iterator[str]:
    name = f"own-{secrets.token_hex(4)}"
    yield name
    if name in run("ls"):
        run("rm", name)


def test_tasks_run_on_the_given_programs(
    swarm_host: docker.DockerClient, swarm_engine: str, programs: Path, name: str
) -> None:
    run("create", "--name", name, "--nodes", "2", "--engine", swarm_engine, "--docker-from", str(programs))
    cluster = persistent.find(swarm_host, name)

    status, output = cluster.nodes["n1"].exec_run(f"timeout 120 {SERVICE}")

    assert status == 0, output
    assert cluster.spec is not None
    assert cluster.spec.docker_version.startswith("28.")
    processes = f"for pid in $(pidof {' '.join(RUNNING)}); do sha256sum /proc/$pid/exe; done"
    _, hashes = cluster.nodes["n2"].exec_run(["sh", "-c", f"{processes}; sha256sum $(command -v runc)"])
    given = {hashlib.sha256((programs / program).read_bytes()).hexdigest() for program in (*RUNNING, "runc")}
    assert {line.split()[0] for line in hashes.decode().splitlines()} == given


@pytest.mark.parametrize(
    ("broken", "message"),
    [("dockerd", "dockerd ended with status 3 (a bad patch); "), ("runc", "no container starts (")],
    ids=["dockerd", "runc"],
)
def test_a_broken_program_is_reported_in_one_line(
    swarm_host: docker.DockerClient, programs: Path, name: str, tmp_path: Path, broken: str, message: str
) -> None:
    for program in set(REQUIRED) - {broken}:
        (tmp_path / program).symlink_to(programs / program)
    (tmp_path / broken).write_text("#!/bin/sh\necho a bad patch >&2\nexit 3\n")

    error = run("create", "--name", name, "--nodes", "1", "--docker-from", str(tmp_path), status=1)

    assert error.splitlines()[-1].startswith(f"the nodes cannot run Docker from {tmp_path}: {message}")
