"""Runs one deploy under `swarm-rollout watch`, and returns the figures of its summary."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import docker

from pytest_swarm.cluster.engines import docker_named
from pytest_swarm.cluster.images.node import ensure_node_image
from pytest_swarm.runtime.host.engine_address import find_engine
from pytest_swarm.runtime.host.engine_client import connect_host
from pytest_swarm.runtime.host.short_lived import output_of
from tests.benchmarks.results import system_named

RATE = "100"
"""Requests per second, the same for all benchmarks."""
TIMEOUT_SECONDS = 600


@dataclasses.dataclass(frozen=True)
class Row:
    """One deploy. Times are seconds."""

    lost: int
    sent: int
    gap: float
    seconds: float
    kinds: Mapping[str, int]
    date: str
    machine: str
    docker_version: str = ""
    """The version of the engine that the command used: a node's, or this machine's."""


def machine_named(remark: str) -> str:
    """This machine and the Docker version of its default nodes, for benchmarks whose commands boot a cluster."""
    with contextlib.closing(connect_host()) as host:
        printed = output_of(host, ensure_node_image(host, progress=print), ["--version"], entrypoint="dockerd")
    version = printed.decode().removeprefix("Docker version ").partition(",")[0]
    return _machine(remark, f"{docker_named(version)} in the nodes")


def _machine(remark: str, *software: str) -> str:
    return f"{', '.join([system_named(), *software])}, {os.cpu_count()} processors {remark}".rstrip()


def docker_version(settings: Mapping[str, str]) -> str:
    """The version of the engine that the Docker CLI uses in this environment."""
    with contextlib.closing(docker.DockerClient(settings.get("DOCKER_HOST") or find_engine(settings).url)) as client:
        return str(client.version()["Version"])


def watched(url: str, command: str, folder: Path, settings: Mapping[str, str], *options: str) -> Row:
    """Run the command in this folder and environment while the URL is under load. `options` are passed to `watch`."""
    watch = [sys.executable, "-m", "pytest_swarm", "watch", url, "--rate", RATE, *options]
    report = folder / "watched"
    done = subprocess.run(
        [*watch, "--report-dir", str(report), "--", "sh", "-ec", command],
        cwd=folder,
        env={**settings, "PYTHONPATH": os.getcwd()},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_SECONDS,
        check=False,
    )
    assert done.returncode in (0, 1), done.stdout + done.stderr
    print(done.stdout)  # noqa: T201
    (run,) = json.loads((report / "summary.json").read_text())["runs"]
    return Row(
        lost=run["lost"],
        sent=run["sent"],
        gap=run["longest_gap_seconds"],
        seconds=run["operations_seconds"],
        kinds=run["kinds"],
        date=time.strftime("%Y-%m-%d", time.gmtime()),
        machine=_machine(os.environ.get("REMARK", "")),
        docker_version=docker_version(settings),
    )
