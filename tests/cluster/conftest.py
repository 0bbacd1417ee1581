"""The sample service on a cluster, as the seed's article deployed it."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.service import Service
from pytest_swarm.host.folders import cache_directory
from pytest_swarm.providers.local import Cluster
from tests.cluster.proxies.images import TRAEFIK, NoBinary, ensure_archive

IMAGE = "docker-swarm-test"
NEXT_IMAGE = f"{IMAGE}:2"
COMMAND = ["/docker-swarm-test"]

QUICK = {"BLOCK_SECONDS": "0.2"}
"""The environment of a service that makes the same experiment in a fifth of the time."""

# Somebody else's project: test_fresh_project.py runs it in a pytest of its own.
collect_ignore = ["fresh_project"]


def command_of(server: str) -> list[str]:
    """The command of a task that runs one of the servers in this folder. The sample service's image has a Python."""
    return ["/usr/bin/python3", "-ISBc", (Path(__file__).parent / server).read_text()]


@pytest.fixture(scope="session")
def swarm_images(request: pytest.FixtureRequest, swarm_sample_images: Mapping[str, Path]) -> Mapping[str, Path]:
    """Both versions of the sample service, built from this checkout, and the proxy that a test puts in front of it."""
    images = dict(swarm_sample_images)
    if any("proxy" in getattr(item, "fixturenames", ()) for item in request.session.items):
        # These images are unpacked once for all clusters. It is large: a node takes seconds to load it.
        with contextlib.suppress(NoBinary):  # the tests that need it say so
            images[TRAEFIK.image] = ensure_archive(TRAEFIK, cache_directory())
    return images


@contextlib.contextmanager
def overlay_network(request: pytest.FixtureRequest, swarm: Cluster, name: str) -> Iterator[str]:
    """An overlay network of this name; it goes with the services on it, unless the session ends here anyway."""
    from pytest_swarm.plugin.stash import session_of

    created = swarm.api.create_network(name, driver="overlay")
    yield name
    if session_of(request.config).another_test_follows:
        for service in swarm.services:
            service.remove()
        swarm.api.remove_network(created["Id"])


@pytest.fixture(autouse=True)
def no_daemon_ends_by_itself(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fail a test in which a node's `swarmd` crashed: it starts again in seconds, so little else would show it."""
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
    assert not crashed, f"swarmd ended by itself: {crashed}"


def crashes(log: str) -> list[str]:
    """The lines that tell of a `swarmd` that nobody ended, or of a duty of it that met a fault of ours.

    0, 137 and 143 are the statuses of one that was told to end; what it logs itself of a duty is a passing error of the
    machine's. Earlier versions, which test_upgrade.py runs, log "is tried again".
    """
    told = r"swarmd ended with status (?!0,|137|143)|logger=asyncio .*failed and (?:is tried again|will be retried)"
    return [line for line in log.splitlines() if re.search(told, line)]


@pytest.fixture
def deploy(swarm: Cluster) -> Callable[..., Service]:
    """Deploy version 1 of the sample service; keyword arguments as for `swarm.deploy`."""

    def deploy_sample(**arguments: Any) -> Service:
        return swarm.deploy(f"{IMAGE}:1", name="web", command=COMMAND, **arguments)

    return deploy_sample
