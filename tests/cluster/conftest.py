"""The sample service on a cluster, as the article deployed it."""

from __future__ import annotations

import contextlib
import re
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.host.folders import cache_directory
from tests.cluster.proxies.images import TRAEFIK, NoBinary, ensure_archive

IMAGE = "docker-swarm-test"
NEXT_IMAGE = f"{IMAGE}:2"
COMMAND = ["/docker-swarm-test"]

QUICK = {"BLOCK_SECONDS": "0.2"}
"""The service environment that runs the same experiment in a fifth of the time."""

# A sample user project, which test_fresh_project.py runs in a separate pytest process.
collect_ignore = ["fresh_project"]
if sys.platform != "linux":
    collect_ignore.append("orchestrator/network")  # its conftest.py imports swarmd's data plane


def command_of(server: str) -> list[str]:
    """The task command that runs one of the servers in this folder. The sample image includes Python."""
    return ["/usr/bin/python3", "-ISBc", (Path(__file__).parent / server).read_text()]


@pytest.fixture(scope="session")
def swarm_images(request: pytest.FixtureRequest, swarm_sample_images: Mapping[str, Path]) -> Mapping[str, Path]:
    """Both versions of the sample service, built from this checkout, and the proxy that a test puts in front of it."""
    images = dict(swarm_sample_images)
    if any("proxy" in getattr(item, "fixturenames", ()) for item in request.session.items):
        # These images are unpacked once for all clusters. Traefik's is large: a node takes seconds to load it.
        with contextlib.suppress(NoBinary):  # the tests that need it report that
            images[TRAEFIK.image] = ensure_archive(TRAEFIK, cache_directory())
    return images


@contextlib.contextmanager
def overlay_network(request: pytest.FixtureRequest, swarm: Cluster, name: str) -> Iterator[str]:
    """Create an overlay network. On exit remove it and the services, unless the session is about to end."""
    from pytest_swarm.plugin.stash import session_of

    created = swarm.api.create_network(name, driver="overlay")
    yield name
    if session_of(request.config).another_test_follows:
        for service in swarm.services:
            service.remove()
        swarm.api.remove_network(created["Id"])


@pytest.fixture(autouse=True)
def fail_on_daemon_crash(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fail a test in which a node's `swarmd` crashed. It restarts within seconds, so the crash could go unnoticed."""
    if "swarm" not in request.fixturenames:
        yield
        return
    swarm: Cluster = request.getfixturevalue("swarm")
    began = int(time.time())
    yield
    crashed = {
        node.name: lines
        for node in swarm.nodes
        if (lines := crashes(node.container.logs(since=began).decode(errors="replace")))
    }
    assert not crashed, f"swarmd crashed: {crashed}"


def crashes(log: str) -> list[str]:
    """The log lines that report an unexpected exit of `swarmd`, or an unhandled exception in a background task.

    Statuses 0, 137 and 143 mean that `swarmd` was stopped deliberately. Background task errors that `swarmd` logs
    itself are transient errors of the machine. Earlier versions, which test_upgrade.py runs, log "is tried again".
    """
    pattern = r"swarmd ended with status (?!0,|137|143)|logger=asyncio .*failed and (?:is tried again|will be retried)"
    return [line for line in log.splitlines() if re.search(pattern, line)]


@pytest.fixture
def swarmd_budget(request: pytest.FixtureRequest, swarm: Cluster) -> Callable[..., None]:
    """Add limits to the test's budget that Docker's swarm mode cannot meet."""

    def add(**limits: object) -> None:
        if swarm.engine.name == "orchestrator":
            request.applymarker(pytest.mark.loss_budget(**limits))

    return add


@pytest.fixture
def docker_may_lose(request: pytest.FixtureRequest, swarm: Cluster) -> None:
    """Accept the requests that Docker's swarm mode sends to tasks that start, stop or have died."""
    if swarm.engine.name == "docker":
        request.applymarker(pytest.mark.loss_budget(lost="any"))


@pytest.fixture
def deploy(swarm: Cluster) -> Callable[..., Service]:
    """Deploy version 1 of the sample service; keyword arguments as for `swarm.deploy`."""

    def deploy_sample(**arguments: Any) -> Service:
        return swarm.deploy(f"{IMAGE}:1", name="web", command=COMMAND, **arguments)

    return deploy_sample
