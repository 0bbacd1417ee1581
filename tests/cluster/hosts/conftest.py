"""Plain machines, the package for them, and visitors whose requests are counted."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.cluster.cleanup import owned_resources
from pytest_swarm.images.debian_package import build
from pytest_swarm.plugin.stash import session_of
from tests.cluster.hosts.plain_hosts import Host, Hosts, plain_hosts, visitors

if TYPE_CHECKING:
    import docker

WAYS = {8080: "routing mesh", 8081: "HTTP ingress"}
MIN_SHARE = 0.8
"""Of the requests that were due during a change. With fewer, the client may have missed a part of it."""

Visits = Callable[..., AbstractContextManager[dict[str, Any]]]


@pytest.fixture
def hosts(
    request: pytest.FixtureRequest, swarm_host: docker.DockerClient, swarm_images: dict[str, Path]
) -> Iterator[Hosts]:
    with (
        owned_resources(swarm_host, session_of(request.config).progress) as (owner, _),
        plain_hosts(swarm_host, owner, swarm_images) as made,
    ):
        yield made


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What `make package` builds."""
    return build(tmp_path_factory.mktemp("package"))


@pytest.fixture
def no_visit_fails(request: pytest.FixtureRequest, record_property: Callable[[str, object], None]) -> Visits:
    """A block during which a machine asks others by both ways. Says how many requests there were, and were lost.

    It gives what `visitors` gives.
    """

    @contextmanager
    def visit(what: str, outside: Host, *asked: Host, rate: int = 50) -> Iterator[dict[str, Any]]:
        urls = [f"http://{host.address}:{port}/" for host in asked for port in WAYS]
        with visitors(outside, *urls, rate=rate) as seen:
            started = time.monotonic()
            yield seen
            due = rate * (time.monotonic() - started) / len(WAYS)
        for port, way in WAYS.items():
            sent = sum(count for url, count in seen["sent"].items() if f":{port}/" in url)
            lost = sum(f":{port}/" in error for error in seen["errors"])
            session_of(request.config).progress(f"{what}, by the {way}: {sent} requests, {lost} lost")
            record_property(f"{what}, {way}", f"{lost} of {sent} lost")
            assert sent >= MIN_SHARE * due
        assert seen["errors"] == []

    return visit
