"""The only door to Docker's Python libraries: they are imported on first use, so `pytest --help` needs neither."""

from __future__ import annotations

import contextlib
import os
import re
import socket as socket_module
import struct
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.host.engine_address import (
    EngineAddress,
    NoSuchContext,
    engine_address,
    engine_environment,
    names_a_node,
)
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker
    from testcontainers.core.container import DockerContainer

API_TIMEOUT_SECONDS = 60
TRANSFER_TIMEOUT_SECONDS = 900
"""For requests that move a whole image or file tree: the engine sends nothing while it packs or unpacks one."""
_TRANSFER = re.compile(r"/(images/(load|create|(.+/)?get)|containers/[^/]+/(archive|export)|commit)$")
# Docker 20.10, the first with private control groups for a container: without them nodes would share theirs.
API_MOUNT = "/run/swarm-api"
"""The folder in a node that has its API socket."""
OLDEST_API = (1, 41)
# What the engines of a swarm put on the container of a task.
SERVICE_LABEL = "com.docker.swarm.service.id"
TASK_LABEL = "com.docker.swarm.task.name"
_UNIX_SCHEME = "http+unix://"
# A load starts two containers, each in a thread.
_TESTCONTAINERS_LOCK = threading.Lock()


class DockerUnavailable(ExpectedError):
    """No Docker Engine here can carry a cluster; the message is one line and says what to do."""


def connect_host() -> docker.DockerClient:
    """Connect to the engine that hosts the clusters: see `engine_address`.

    Raises DockerUnavailable when there is none, it refuses us, or it is of no use for a cluster.
    """
    import docker
    from docker.errors import DockerException
    from docker.utils import parse_host

    try:
        address = engine_address()
        url = parse_host(address.url)
    except NoSuchContext as error:
        raise DockerUnavailable(f"{error}; choose one with docker context use") from None
    except DockerException as error:
        raise DockerUnavailable(f"DOCKER_HOST is {os.environ['DOCKER_HOST']!r}: {one_line(error)}") from None
    client = None
    try:
        if url.startswith(_UNIX_SCHEME):
            _probe(url.removeprefix(_UNIX_SCHEME))
        client = docker.from_env(timeout=API_TIMEOUT_SECONDS, environment=engine_environment())
        _allow_slow_transfers(client.api)
        _require_suitable(client.version(), address.url)
    except (DockerException, OSError) as error:
        raise DockerUnavailable(_explain(url.removeprefix("http+"), address, error)) from None
    except DockerUnavailable:
        if client is not None:
            client.close()
        raise
    return client


def meant_swarm(client: docker.DockerClient) -> str:
    """What to say to somebody whose DOCKER_HOST leads to a swarm: a cluster of its own is booted all the same."""
    address = os.environ.get("DOCKER_HOST", "")
    if not address or not (names_a_node(address) or client.info()["Swarm"]["LocalNodeState"] == "active"):
        return ""
    return (
        "DOCKER_HOST leads to a swarm, but the tests get a cluster of their own; to test that swarm, add "
        f"--swarm-host={address}"
    )


def connect_node(socket: Path) -> docker.DockerClient:
    """Connect to a node's API. Raises OSError or docker.errors.DockerException while nothing answers there."""
    import docker

    from pytest_swarm.host.transport import ClosingAdapter

    _probe(str(socket))
    client = docker.DockerClient(base_url=f"unix://{socket}", version="auto", timeout=API_TIMEOUT_SECONDS)
    # Or a third of each request goes into looking for proxies and passwords, which a unix socket has no use for.
    client.api.trust_env = False
    client.api.get_adapter(client.api.base_url).close()
    client.api.mount(client.api.base_url, ClosingAdapter(f"{_UNIX_SCHEME}{socket}", timeout=API_TIMEOUT_SECONDS))
    _allow_slow_transfers(client.api)
    return client


def _allow_slow_transfers(api: Any) -> None:
    """Give transfers their own timeout: docker-py has one for all requests, and most of its methods take no other."""
    request = api.request

    def request_with_timeout(method: str, url: str, **options: Any) -> Any:
        if _TRANSFER.search(url):
            options["timeout"] = TRANSFER_TIMEOUT_SECONDS
        return request(method, url, **options)

    api.request = request_with_timeout


def engine_errors() -> tuple[type[Exception], ...]:
    """What docker-py lets through when an engine or a connection to it fails, or is closed while being read."""
    from docker.errors import DockerException
    from urllib3.exceptions import HTTPError

    return (DockerException, HTTPError, OSError, ValueError, AttributeError, struct.error)


def _probe(path: str) -> None:
    """Raise OSError when nobody listens at a unix socket; docker-py would leak the socket it tried with."""
    with socket_module.socket(socket_module.AF_UNIX) as probe:
        probe.settimeout(API_TIMEOUT_SECONDS)
        probe.connect(path)


def new_container(image: str) -> DockerContainer:
    """Describe a container for testcontainers to start, on the engine of `connect_host`."""
    from testcontainers.core.container import DockerContainer

    with same_engine() as settings:
        return DockerContainer(image, docker_client_kw=settings)


@contextlib.contextmanager
def same_engine() -> Iterator[dict[str, object]]:
    """Keep testcontainers from choosing an engine by its own rules, and from writing its choice into our environment.

    It goes by `~/.testcontainers.properties` first, and to a cluster's node or a context's machine if one is named.
    """
    with _TESTCONTAINERS_LOCK:
        before = os.environ.get("DOCKER_HOST")
        try:
            yield {"environment": engine_environment()}
        finally:
            os.environ.pop("DOCKER_HOST", None)
            if before is not None:
                os.environ["DOCKER_HOST"] = before


def start_container(container: DockerContainer) -> None:
    """Start what `new_container` has described, without testcontainers' reaper.

    That is an image that cannot be pulled everywhere, and our labels do its work. A user's own containers keep theirs:
    ours is taken for the reaper itself, the only image that gets none.
    """
    from testcontainers.core.config import testcontainers_config

    with _TESTCONTAINERS_LOCK:
        before = testcontainers_config.ryuk_image
        testcontainers_config.ryuk_image = container.image
        try:
            container.start()
        finally:
            testcontainers_config.ryuk_image = before


def _require_suitable(version: Mapping[str, Any], url: str) -> None:
    # Its API takes no name for an image that is imported, and drops the labels of volumes, by which we clean up.
    if any("podman" in str(part.get("Name")).lower() for part in version.get("Components") or ()):
        raise DockerUnavailable(
            f"Podman {version['Version']} answers at {url}, and the nodes of a cluster cannot run there: install "
            "Docker Engine (apt-get install docker.io), and let DOCKER_HOST or docker's context lead to it"
        )
    if version.get("Os", "linux") != "linux":
        raise DockerUnavailable("Docker runs Windows containers here: switch it to Linux containers")
    if tuple(map(int, version["ApiVersion"].split("."))) < OLDEST_API:
        raise DockerUnavailable(
            f"Docker {version['Version']} (API {version['ApiVersion']}) is too old: install 20.10 or newer"
        )


def _explain(where: str, address: EngineAddress, error: BaseException) -> str:
    causes = tuple(causes_of(error))
    is_missing = any(isinstance(cause, FileNotFoundError) for cause in causes)
    has_ended = any(isinstance(cause, ConnectionRefusedError) for cause in causes)
    if any(isinstance(cause, PermissionError) for cause in causes):
        return f"the Docker Engine at {where} refuses this user: join the group docker and log in again, or be root"
    if address.url.startswith("ssh://"):
        return (
            f"DOCKER_HOST is {address.url}, and a cluster boots on this machine only: unset it, or test the swarm that "
            f"runs there with --swarm-host={address.url}"
        )
    if address.context and (is_missing or has_ended):
        return (
            f"no Docker Engine answers at {where}, where docker's context {address.context} leads: start it, or choose "
            "another one with docker context use"
        )
    if is_missing:
        elsewhere = (
            f", and docker's context {address.passed_over} leads to another machine" if address.passed_over else ""
        )
        return (
            f"no Docker Engine answers at {where}{elsewhere}: install one (apt-get install docker.io) and start it, "
            "or set DOCKER_HOST"
        )
    if has_ended:
        return f"no Docker Engine answers at {where}: start it (systemctl start docker), or correct DOCKER_HOST"
    return f"no Docker Engine answers at {where}, check that it runs, and DOCKER_HOST: {one_line(error)}"


def causes_of(error: BaseException | None) -> Iterator[BaseException]:
    """What lies behind an error: docker-py, requests and urllib3 each wrap the one below."""
    while error is not None:
        yield error
        error = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
