"""Losses of common deploy methods, each measured with `swarm-rollout watch`.

make bench-deploys, or only one of them: make bench-deploys DEPLOY=nginx
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.runtime.host.folders import cache_directory
from pytest_swarm.runtime.progress import Progress
from tests.benchmarks.deploys.machine import CADDY, TRAEFIK, Machine, with_compose
from tests.benchmarks.deploys.page import MEASURED, SWARM_COMMAND, WAYS, write_rows
from tests.benchmarks.watched import watched
from tests.cluster.conftest import IMAGE
from tests.cluster.proxies.conftest import HOST, deploy_behind, proxied, proxy
from tests.cluster.proxies.images import ensure_archive

__all__ = ["deploy_behind", "proxied", "proxy"]

TIMES = int(os.environ.get("TIMES", "10"))
TRAEFIK_SECONDS = "20s"
"""Traefik polls a swarm's tasks every 15 s. Until the next poll, it may route to stopped tasks."""

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(TIMES * 300)]


@pytest.fixture(scope="module")
def machine() -> Iterator[Machine]:
    """This machine, with compose and the images that the deploy methods need."""
    from pytest_swarm.cluster.images.node import ensure_node_image, ensure_service_images
    from pytest_swarm.runtime.host.engine_client import connect_host
    from tests.cluster.proxies.edge import ensure_edge_image

    client, progress, cache = connect_host(), Progress(None), cache_directory()
    versions = ensure_service_images(client, progress=progress)
    (nginx,) = ensure_edge_image(client, progress=progress).values()
    images = {
        "deploys-shop:1": versions[f"{IMAGE}:1"],
        "deploys-shop:2": versions[f"{IMAGE}:2"],
        "deploys-nginx:latest": nginx,
        "deploys-caddy:latest": ensure_archive(CADDY, cache),
        "deploys-traefik:latest": ensure_archive(TRAEFIK, cache),
    }
    with with_compose(cache) as settings:
        yield Machine({**settings, "NODE_IMAGE": ensure_node_image(client, progress=progress)}, images)


@pytest.mark.parametrize("way", [name for name, way in WAYS.items() if way.folder])
def test_on_this_machine(machine: Machine, way: str) -> None:
    rows = []
    for _ in range(TIMES):
        with machine.deployed(WAYS[way].folder) as (folder, port, settings):
            rows.append(watched(f"http://127.0.0.1:{port}/", WAYS[way].command, folder, settings))
    write_rows(MEASURED, way, rows)


def test_in_swarm_mode(swarm: Cluster, deploy_behind: Any, tmp_path: Path) -> None:
    env = {"BLOCK_SECONDS": "0.05", "GRACEFUL": "1"}
    _, url = deploy_behind(env=env, order="start-first")
    settings = {**os.environ, "DOCKER_HOST": f"unix://{swarm.directory / swarm.nodes[0].name / 'docker.sock'}"}
    rows = []
    for number in range(TIMES):
        command = SWARM_COMMAND.replace(":2", f":{2 - number % 2}")
        options = ("--header", f"Host: {HOST}", "--after", TRAEFIK_SECONDS)
        rows.append(watched(url, command, tmp_path, settings, *options))
    write_rows(MEASURED, swarm.engine.name, rows)
