"""Connects to a manager of an existing swarm by Docker context or URL, as the Docker CLI does.

A context has its TLS settings; with a URL they come from DOCKER_TLS_VERIFY and DOCKER_CERT_PATH.
"""

from __future__ import annotations

import dataclasses
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from pytest_swarm.cluster.submission import api_errors
from pytest_swarm.host.engine_address import NoSuchContext, configuration_folder, read_context
from pytest_swarm.host.engine_client import API_TIMEOUT_SECONDS, OLDEST_API, causes_of
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker
    from docker.tls import TLSConfig

LOCAL = "unix:///var/run/docker.sock"
OLDEST_VERSION = ".".join(map(str, OLDEST_API))
_TLS_HINT = "; if it requires TLS, set DOCKER_TLS_VERIFY=1 and DOCKER_CERT_PATH, or use a context with certificates"


class NoSwarm(ExpectedError):
    """The context or URL does not lead to a swarm manager."""


@dataclasses.dataclass(frozen=True)
class Endpoint:
    """An engine's API. `name` is the user's context name or URL. Without `tls` the connection is plain text."""

    name: str
    url: str
    tls: TLSConfig | None = None

    @property
    def machine(self) -> str:
        """The address of the engine's machine."""
        host = urlsplit(self.url).hostname if not self.url.startswith("unix:") else None
        return host if host not in (None, "localhost") else "127.0.0.1"


def endpoint_of_host(url: str, environment: Mapping[str, str] = os.environ) -> Endpoint:
    """Return the endpoint for a unix, tcp or ssh URL."""
    verify = bool(environment.get("DOCKER_TLS_VERIFY"))
    if not url.startswith("tcp://") or not (verify or environment.get("DOCKER_TLS")):
        return Endpoint(url, url)
    folder = environment.get("DOCKER_CERT_PATH") or configuration_folder(environment)
    return Endpoint(url, url, _tls_config(Path(folder), verify=verify))


def endpoint_of_context(name: str, environment: Mapping[str, str] = os.environ) -> Endpoint:
    """Return the endpoint of a Docker context. Raises NoSwarm if the context does not exist."""
    if name == "default":
        return dataclasses.replace(endpoint_of_host(environment.get("DOCKER_HOST") or LOCAL, environment), name=name)
    try:
        context = read_context(name, environment)
    except NoSuchContext as error:
        raise NoSwarm(str(error)) from None
    if not context.url.startswith("tcp://") or (context.is_verified and not context.certificates.is_dir()):
        return Endpoint(name, context.url)
    return Endpoint(name, context.url, _tls_config(context.certificates, verify=context.is_verified))


def open_client(endpoint: Endpoint) -> docker.DockerClient:
    """Connect to the engine. Raises NoSwarm if the URL is invalid or the engine does not respond."""
    import docker

    from pytest_swarm.host.transport import ClosingAdapter, SshAdapter, TlsAdapter

    url, timeout = endpoint.url, API_TIMEOUT_SECONDS
    is_ssh = url.startswith("ssh://")
    try:
        client = docker.DockerClient(
            base_url=LOCAL if is_ssh else url, tls=endpoint.tls or False, version=OLDEST_VERSION, timeout=timeout
        )
        if is_ssh or url.startswith("unix://"):
            client.api.get_adapter(client.api.base_url).close()
            adapter = SshAdapter(url, timeout) if is_ssh else ClosingAdapter(f"http+{url}", timeout)
            client.api.mount(client.api.base_url, adapter)
        elif endpoint.tls is not None:
            client.api.mount("https://", TlsAdapter(client.api.verify))
    except api_errors(ValueError) as error:
        redacted = re.sub(r"(?<=:)[^/@]+(?=@)", "***", url)
        raise NoSwarm(f"{redacted} cannot be used: {one_line(error)}") from None
    try:
        # docker-py negotiates the API version only in its constructor. An older version would drop the fields that it
        # does not know when a service is updated, and newer engines reject it.
        client.api._version = client.version(api_version=False)["ApiVersion"]
    except api_errors(ValueError) as error:
        client.close()
        reason = _root_cause(error)
        may_need_tls = url.startswith("tcp://") and endpoint.tls is None and "refused" not in reason
        raise NoSwarm(f"cannot connect to {url}: {reason}{_TLS_HINT if may_need_tls else ''}") from None
    return client


def _root_cause(error: BaseException) -> str:
    """Return the engine's explanation if there is one, otherwise the innermost cause."""
    causes = [*causes_of(error)]
    return one_line(next((each for each in causes if getattr(each, "explanation", None)), causes[-1]))


def _tls_config(folder: Path, *, verify: bool) -> TLSConfig:
    """Load the certificates that a folder has under Docker's file names; each is optional."""
    from docker.tls import TLSConfig

    authority, certificate, key = (folder / name for name in ("ca.pem", "cert.pem", "key.pem"))
    return TLSConfig(
        client_cert=(str(certificate), str(key)) if key.exists() else None,
        ca_cert=str(authority) if authority.exists() else None,
        verify=verify,
    )
