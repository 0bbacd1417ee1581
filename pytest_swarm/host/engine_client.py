"""Connects to Docker. docker-py and testcontainers are imported on first use, so `pytest --help` needs neither."""

from __future__ import annotations

import contextlib
import os
import re
import socket
import struct
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.host.engine_address import EngineAddress, NoSuchContext, engine_address, engine_environment, is_node
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker
    from testcontainers.core.container import DockerContainer

API_TIMEOUT_SECONDS = 60
TRANSFER_TIMEOUT_SECONDS = 900
"""For requests that move a whole image or file tree: the engine sends nothing while it packs or unpacks one."""
_TRANSFER = re.compile(r"/(images/(load|create|(.+/)?get)|containers/[^/]+/(archive|export)|commit)$")
API_MOUNT = "/run/swarm-api"
"""The folder inside a node that contains its API socket."""
OLDEST_API = (1, 41)
"""Docker 20.10, the first version with private cgroup namespaces. Without them, nodes would share their cgroups."""
# Labels that swarm mode puts on a task's container.
SERVICE_LABEL = "com.docker.swarm.service.id"
TASK_LABEL = "com.docker.swarm.task.name"
_UNIX_SCHEME = "http+unix://"
# A load starts two containers from separate threads.
_TESTCONTAINERS_LOCK = threading.Lock()


class DockerUnavailable(ExpectedError):
    """No local Docker Engine can host a cluster. The one-line message explains how to fix that."""


def connect_host() -> docker.DockerClient:
    """Connect to the engine that hosts the clusters (see `engine_address`). Raises DockerUnavailable."""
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
    try:
        if url.startswith(_UNIX_SCHEME):
            _probe(url.removeprefix(_UNIX_SCHEME))
        client = docker.from_env(timeout=API_TIMEOUT_SECONDS, environment=engine_environment())
        allow_slow_transfers(client.api)
        version = client.version()
    except (DockerException, OSError) as error:
        raise DockerUnavailable(_explain(url.removeprefix("http+"), address, error)) from None
    if problem := _incompatibility(version, address.url):
        client.close()
        raise DockerUnavailable(problem)
    return client


def docker_host_warning(client: docker.DockerClient) -> str:
    """Return a warning if DOCKER_HOST points to a swarm, which the user may have meant to test; otherwise ""."""
    address = os.environ.get("DOCKER_HOST", "")
    if not address or not (is_node(address) or client.info()["Swarm"]["LocalNodeState"] == "active"):
        return ""
    return f"DOCKER_HOST is a swarm, but the tests boot a new cluster; to test that swarm, add --swarm-host={address}"


def host_route_warning(api_version: str) -> str:
    """Before Docker 25 (API 1.44), an internal network has a default route, which leads to the host's addresses."""
    if tuple(map(int, api_version.split("."))) >= (1, 44):
        return ""
    return (
        "before Docker 25, a cluster's containers can reach servers on this machine: make sure that the stack names "
        "no real database, or upgrade Docker"
    )


def connect_node(path: Path) -> docker.DockerClient:
    """Connect to a node's API. Raises OSError or docker.errors.DockerException until the API is up."""
    import docker

    from pytest_swarm.host.transport import ClosingAdapter

    _probe(str(path))
    client = docker.DockerClient(base_url=f"unix://{path}", version="auto", timeout=API_TIMEOUT_SECONDS)
    # Looking up proxies and credentials takes a third of each request, and a Unix socket needs neither.
    client.api.trust_env = False
    client.api.get_adapter(client.api.base_url).close()
    client.api.mount(client.api.base_url, ClosingAdapter(f"{_UNIX_SCHEME}{path}", timeout=API_TIMEOUT_SECONDS))
    allow_slow_transfers(client.api)
    return client


def allow_slow_transfers(api: Any) -> None:
    """Give transfers a longer timeout. docker-py has one for all requests, and few of its methods can override it."""
    request = api.request

    def request_with_timeout(method: str, url: str, **options: Any) -> Any:
        if _TRANSFER.search(url):
            options["timeout"] = TRANSFER_TIMEOUT_SECONDS
        return request(method, url, **options)

    api.request = request_with_timeout


def engine_errors() -> tuple[type[Exception], ...]:
    """Return what docker-py raises when an engine or its connection fails, or is closed during a read."""
    from docker.errors import DockerException
    from urllib3.exceptions import HTTPError

    return (DockerException, HTTPError, OSError, ValueError, AttributeError, struct.error)


def _probe(path: str) -> None:
    """Raise OSError if a Unix socket refuses connections. docker-py would leak its socket in that case."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(API_TIMEOUT_SECONDS)
        probe.connect(path)


def new_container(image: str) -> DockerContainer:
    """Define a testcontainers container on the engine that `connect_host` uses."""
    from testcontainers.core.container import DockerContainer

    with pinned_engine() as settings:
        return DockerContainer(image, docker_client_kw=settings)


@contextlib.contextmanager
def pinned_engine() -> Iterator[dict[str, object]]:
    """Yield client options that pin testcontainers to the host's engine, and restore DOCKER_HOST afterwards.

    Otherwise it prefers `~/.testcontainers.properties`, and would use a configured cluster node or remote context.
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
    """Start a container from `new_container` without Ryuk, the testcontainers reaper.

    Ryuk's image cannot be pulled everywhere, and ownership labels do its job. To leave it enabled for the user's
    containers, this container poses as Ryuk, the only image that is not reaped.
    """
    from testcontainers.core.config import testcontainers_config

    with _TESTCONTAINERS_LOCK:
        before = testcontainers_config.ryuk_image
        testcontainers_config.ryuk_image = container.image
        try:
            container.start()
        finally:
            testcontainers_config.ryuk_image = before


def _incompatibility(version: Mapping[str, Any], url: str) -> str:
    # Podman's API cannot name an imported image, and drops the volume labels that the cleanup relies on.
    if any("podman" in str(part.get("Name")).lower() for part in version.get("Components") or ()):
        return (
            f"{url} is Podman {version['Version']}, which cannot run cluster nodes: install "
            "Docker Engine (apt-get install docker.io), and point DOCKER_HOST or the Docker context to it"
        )
    if version.get("Os", "linux") != "linux":
        return "Docker runs Windows containers here: switch it to Linux containers"
    if tuple(map(int, version["ApiVersion"].split("."))) < OLDEST_API:
        return f"Docker {version['Version']} (API {version['ApiVersion']}) is too old: install 20.10 or newer"
    return ""


def _explain(url: str, address: EngineAddress, error: BaseException) -> str:
    causes = tuple(causes_of(error))
    is_missing = any(isinstance(cause, FileNotFoundError) for cause in causes)
    is_refused = any(isinstance(cause, ConnectionRefusedError) for cause in causes)
    if any(isinstance(cause, PermissionError) for cause in causes):
        return f"permission denied for the Docker Engine at {url}: join the docker group and log in again, or use root"
    if address.url.startswith("ssh://"):
        return (
            f"DOCKER_HOST is {address.url}, but a cluster can only boot locally: unset it, or test the existing swarm "
            f"with --swarm-host={address.url}"
        )
    problem = f"cannot connect to the Docker Engine at {url}"
    if address.context and (is_missing or is_refused):
        return f"{problem} (Docker context {address.context}): start it, or choose another one with docker context use"
    if is_missing:
        skipped = f" (Docker context {address.skipped_context} is remote)" if address.skipped_context else ""
        return f"{problem}{skipped}: install one (apt-get install docker.io) and start it, or set DOCKER_HOST"
    if is_refused:
        return f"{problem}: start it (systemctl start docker), or correct DOCKER_HOST"
    return f"{problem}; check DOCKER_HOST and that the engine is running: {one_line(error)}"


def causes_of(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an error and its chain of causes: docker-py wraps requests, which wraps urllib3."""
    while error is not None:
        yield error
        error = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
