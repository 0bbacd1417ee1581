"""Losses during service changes behind each proxy, with each engine, measured with `swarm-rollout watch`.

Traefik has its default settings. The others re-resolve the service name, as the report advises.

make bench-proxies, or only one of them: make bench-proxies PROXY=nginx
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.benchmarks.result_log import result_log_of
from tests.benchmarks.watched import Row, watched
from tests.cluster.command_line import succeed
from tests.cluster.proxies.conftest import HOST, PROXIES, wait_for_route
from tests.cluster.proxies.fronts import CONFIGURED_PROXIES
from tests.cluster.proxies.page import CHANGES, MEASURED, TWICE, WITH_VOLUME, write_rows
from tests.cluster.proxies.page import PROXIES as NAMES

pytestmark = [pytest.mark.benchmark, pytest.mark.timeout(900)]

REQUESTS = int(os.environ.get("REQUESTS", "8000"))
"""A change is repeated until this many requests were sent, and at least `RUNS` times."""
RUNS = int(os.environ.get("RUNS", "1"))
NOTICED_SECONDS = {"traefik": 20}
"""Longer than the proxy takes to notice that a task is gone, for proxies that need more than a second."""
NO_GRACEFUL_SHUTDOWN = {"BLOCK_SECONDS": "0.05"}
"""The service exits immediately on SIGTERM, dropping in-flight requests."""


@pytest.mark.parametrize(
    ("name", "change"),
    [(name, change) for name in NAMES for change in CHANGES if name == "traefik" or change != TWICE],
)
def test_a_change_behind_a_proxy(
    swarm: Cluster,
    deploy: Callable[..., Service],
    start: Callable[..., Service],
    proxied: str,
    request: pytest.FixtureRequest,
    name: str,
    change: str,
) -> None:
    if change == WITH_VOLUME and swarm.engine.name != "orchestrator":
        pytest.skip("volumes change nothing for Docker's swarm mode")
    traefik = PROXIES["traefik"]
    web = deploy(
        networks=[proxied],
        publish={},
        env=NO_GRACEFUL_SHUTDOWN,
        labels=traefik.labels if name == "traefik" else {},
    )
    if name == "traefik":
        start(name, list(traefik.command), options=traefik.options)
    else:
        front = CONFIGURED_PROXIES[name]
        advised = front.proxy.lines.format(name="web", port=8080)
        start(name, shlex.split(front.command), front.configuration % advised)
    if change == WITH_VOLUME:
        succeed(
            swarm.leader, "service", "update", "--quiet", "--mount-add", "type=volume,source=data,target=/data", "web"
        )
    url = wait_for_route(swarm)

    settings = {**os.environ, "DOCKER_HOST": f"unix://{swarm.directory / swarm.nodes[0].name / 'docker.sock'}"}
    options = ("--header", f"Host: {HOST}", "--after", f"{NOTICED_SECONDS.get(name, 5)}s")
    reports = result_log_of(request.config).path.parent.resolve() / "proxies" / f"{name}, {change}, {swarm.engine.name}"
    rows: list[Row] = []
    while sum(row.sent for row in rows) < REQUESTS or len(rows) < RUNS:
        folder = reports / str(len(rows) + 1)
        folder.mkdir(parents=True, exist_ok=True)
        rows.append(watched(url, CHANGES[change], folder, settings, *options))
        write_rows(MEASURED, name, change, swarm.engine.name, rows)

    if swarm.engine.name == "orchestrator":
        assert not sum(row.lost for row in rows), f"{web.name}: see {reports}"
