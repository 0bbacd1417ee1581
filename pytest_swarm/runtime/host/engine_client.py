"""Connects to Docker. docker-py is imported on first use, so `pytest --help` does not need it."""

from __future__ import annotations

import contextlib
import json
import re
import socket
import struct
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.runtime.engine_variables import pinned_environment
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.engine_address import (
    EngineAddress,
    EngineEndpoint,
    NoSuchContext,
    endpoint_of_host,
    endpoint_of_named_context,
    engine_address,
    is_node,
)
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker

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
TASK_ID_LABEL = "com.docker.swarm.task.id"
_UNIX_SCHEME = "http+unix://"
LOCAL = "unix:///var/run/docker.sock"
_TLS_HINT = "; if it requires TLS, set DOCKER_TLS_VERIFY=1 and DOCKER_CERT_PATH, or use a context with certificates"


class DockerUnavailable(ExpectedError):
    """No Docker Engine can host a cluster. The one-line message explains how to fix that."""


def connect_host() -> docker.DockerClient:
    """Connect to the engine that hosts the clusters (see `engine_address`). Raises DockerUnavailable."""
    from pytest_swarm.runtime.host.credentials import tolerate_failing_helpers

    try:
        address = engine_address()
        if address.context:
            endpoint = endpoint_of_named_context(address.context)
        else:
            endpoint = endpoint_of_host(address.url, pinned_environment())
    except NoSuchContext as error:
        raise DockerUnavailable(f"{error}; choose one with docker context use") from None
    try:
        client, version = connect_endpoint(endpoint)
    except DockerUnavailable as error:
        raise DockerUnavailable(_explain(address, error)) from None
    allow_slow_transfers(client.api)
    tolerate_failing_helpers(client.api)
    if problem := _incompatibility(version, address.url) or remote_swarm_problem(client, address):
        client.close()
        raise DockerUnavailable(problem)
    return client


def connect_endpoint(endpoint: EngineEndpoint) -> tuple[docker.DockerClient, dict[str, Any]]:
    """Return a client, and the engine's version. Raises DockerUnavailable, with the original error as its cause."""
    import docker
    from docker.errors import DockerException

    from pytest_swarm.runtime.host.refusals import explain_refusals
    from pytest_swarm.runtime.host.transport import ClosingAdapter, SshAdapter, TlsAdapter

    url = endpoint.url
    timeout = API_TIMEOUT_SECONDS
    is_ssh = url.startswith("ssh://")
    oldest = ".".join(map(str, OLDEST_API))
    try:
        client = docker.DockerClient(
            base_url=LOCAL if is_ssh else url, tls=endpoint.tls or False, version=oldest, timeout=timeout
        )
        if is_ssh or url.startswith("unix://"):
            client.api.get_adapter(client.api.base_url).close()
            adapter = SshAdapter(url, timeout) if is_ssh else ClosingAdapter(f"http+{url}", timeout)
            client.api.mount(client.api.base_url, adapter)
            client.api.trust_env = False  # no proxy applies, and looking for one takes a third of a request's time
        elif endpoint.tls is not None:
            client.api.mount("https://", TlsAdapter(client.api.verify))
    except (DockerException, OSError, ValueError) as error:
        redacted = re.sub(r"(?<=:)[^/@]+(?=@)", "***", url)
        raise DockerUnavailable(f"{redacted} cannot be used: {one_line(error)}") from error
    try:
        version: dict[str, Any] = client.version(api_version=False)
        # docker-py negotiates the API version only in its constructor. An older version would drop the fields that it
        # does not know when a service is updated, and newer engines reject it.
        client.api._version = version["ApiVersion"]
    except (DockerException, OSError, ValueError) as error:
        client.close()
        reason = _root_cause(error)
        may_need_tls = url.startswith("tcp://") and endpoint.tls is None and "refused" not in reason
        raise DockerUnavailable(f"cannot connect to {url}: {reason}{_TLS_HINT if may_need_tls else ''}") from error
    explain_refusals(client.api)
    return client, version


def _root_cause(error: BaseException) -> str:
    """Return the engine's explanation if there is one, otherwise the innermost cause."""
    causes = [*causes_of(error)]
    return one_line(next((cause for cause in causes if getattr(cause, "explanation", None)), causes[-1]))


def remote_swarm_problem(client: docker.DockerClient, address: EngineAddress) -> str:
    """Return why an engine must not host tests, or "". An address that is left from a deploy may lead to production.

    A loopback port counts as remote, because it may be a tunnel.
    """
    if address.url.startswith("unix://") or client.info()["Swarm"]["LocalNodeState"] == "inactive":
        return ""
    return (
        f"{address.origin} is a node of a remote swarm, which may be production: set DOCKER_HOST to a local socket or "
        "to an engine that is in no swarm; to test that swarm itself, pass --swarm-host to pytest or check"
    )


def docker_host_warning(client: docker.DockerClient) -> str:
    """Return a warning if DOCKER_HOST points to a swarm, which the user may have meant to test; otherwise ""."""
    address = pinned_environment().get("DOCKER_HOST", "")
    if not address or not (is_node(address) or client.info()["Swarm"]["LocalNodeState"] == "active"):
        return ""
    return f"DOCKER_HOST is a swarm, but the tests boot a new cluster; to test that swarm, add --swarm-host={address}"


def connect_node(path: Path) -> docker.DockerClient:
    """Connect to a node's API. Raises OSError or docker.errors.DockerException until the API is up."""
    import docker

    from pytest_swarm.runtime.host.credentials import tolerate_failing_helpers
    from pytest_swarm.runtime.host.refusals import explain_refusals
    from pytest_swarm.runtime.host.transport import ClosingAdapter

    _probe(str(path))
    client = docker.DockerClient(base_url=f"unix://{path}", version="auto", timeout=API_TIMEOUT_SECONDS)
    # Looking up proxies and credentials takes a third of each request, and a Unix socket needs neither.
    client.api.trust_env = False
    client.api.get_adapter(client.api.base_url).close()
    client.api.mount(client.api.base_url, ClosingAdapter(f"{_UNIX_SCHEME}{path}", timeout=API_TIMEOUT_SECONDS))
    allow_slow_transfers(client.api)
    tolerate_failing_helpers(client.api)
    explain_refusals(client.api)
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
    """Return what docker-py raises when an engine or its connection fails, or a response is truncated."""
    from docker.errors import DockerException
    from urllib3.exceptions import HTTPError

    return (DockerException, HTTPError, OSError, json.JSONDecodeError, struct.error)


@contextlib.contextmanager
def using_stream() -> Iterator[None]:
    """Raise ConnectionError if a stream is already closed. Only for single calls of docker-py and requests.

    They do not check for that, and fail on a closed file or on an attribute that has become None.
    """
    try:
        yield
    except (ValueError, AttributeError) as error:
        raise ConnectionError("the stream from the engine is closed") from error


def _probe(path: str) -> None:
    """Raise OSError if a Unix socket refuses connections. docker-py would leak its socket in that case."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(API_TIMEOUT_SECONDS)
        probe.connect(path)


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


def _explain(address: EngineAddress, error: DockerUnavailable) -> str:
    causes = tuple(causes_of(error))
    is_missing = any(isinstance(cause, FileNotFoundError) for cause in causes)
    is_refused = any(isinstance(cause, ConnectionRefusedError) for cause in causes)
    url = address.url
    problem = f"cannot connect to the Docker Engine at {url}"
    if url.startswith("ssh://") or not (is_missing or is_refused or _is_denied(causes)):
        return f"{error}; check {address.origin}, and that the engine is running"
    if _is_denied(causes):
        return f"permission denied for the Docker Engine at {url}: join the docker group and log in again, or use root"
    if address.context:
        return f"{problem} (Docker context {address.context}): start it, or choose another one with docker context use"
    if address.setting != "DOCKER_HOST":
        return f"{problem}: start it, or correct {address.setting}"
    if sys.platform != "linux":
        return f"{problem}: start one, such as Docker Desktop or Colima, or correct DOCKER_HOST"
    if is_missing:
        return f"{problem}: install one (apt-get install docker.io) and start it, or set DOCKER_HOST"
    return f"{problem}: start it (systemctl start docker), or correct DOCKER_HOST"


def _is_denied(causes: tuple[BaseException, ...]) -> bool:
    return any(isinstance(cause, PermissionError) for cause in causes)


def causes_of(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an error and its chain of causes: docker-py wraps requests, which wraps urllib3."""
    while error is not None:
        yield error
        error = error.__cause__ or (None if error.__suppress_context__ else error.__context__)


def running_container(api: docker.APIClient, task: Mapping[str, Any]) -> str | None:
    """Return the ID of a task's container, if that runs. The task's status shows its start and its exit only later."""
    containers = api.containers(filters={"label": f"{TASK_ID_LABEL}={task['ID']}"})
    return str(containers[0]["Id"]) if containers else None
