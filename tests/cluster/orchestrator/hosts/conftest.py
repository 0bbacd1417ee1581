"""Fixtures for plain Debian hosts: the hosts, the package, and a client that counts its requests."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from pytest_swarm.cluster.images.debian_package import build
from pytest_swarm.cluster.lifecycle.cleanup import owned_resources
from pytest_swarm.plugin.stash import session_of
from tests.cluster.orchestrator.hosts.plain_hosts import Host, Hosts, background_load, plain_hosts

if TYPE_CHECKING:
    import docker

INGRESS_MODES = {8080: "routing mesh", 8081: "HTTP ingress"}
MIN_SENT_RATIO = 0.8
"""The fraction of scheduled requests that must be sent. With fewer, the client may have missed part of the change."""

LoadContext = Callable[..., AbstractContextManager[dict[str, Any]]]


@pytest.fixture
def hosts(
    request: pytest.FixtureRequest, swarm_host: docker.DockerClient, swarm_images: dict[str, Path]
) -> Iterator[Hosts]:
    with (
        owned_resources(swarm_host, session_of(request.config).progress) as (owner, _),
        plain_hosts(swarm_host, owner, swarm_images) as created,
    ):
        yield created


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The package that `make package` builds."""
    return build(tmp_path_factory.mktemp("package"))


@pytest.fixture
def no_request_lost(request: pytest.FixtureRequest, record_property: Callable[[str, object], None]) -> LoadContext:
    """A context manager in which a host sends requests through both ingress modes; none may be lost.

    It reports the numbers of sent and lost requests, and yields the result of `background_load`.
    """

    @contextmanager
    def under_load(change: str, outside: Host, *targets: Host, rate: int = 50) -> Iterator[dict[str, Any]]:
        urls = [f"http://{host.address}:{port}/" for host in targets for port in INGRESS_MODES]
        with background_load(outside, *urls, rate=rate) as seen:
            started = time.monotonic()
            yield seen
            scheduled = rate * (time.monotonic() - started) / len(INGRESS_MODES)
        for port, mode in INGRESS_MODES.items():
            sent = sum(count for url, count in seen["sent"].items() if f":{port}/" in url)
            lost = sum(f":{port}/" in error for error in seen["errors"])
            session_of(request.config).progress(f"{change}, through the {mode}: {sent} requests, {lost} lost")
            record_property(f"{change}, {mode}", f"{lost} of {sent} lost")
            assert sent >= MIN_SENT_RATIO * scheduled
        assert seen["errors"] == []

    return under_load
