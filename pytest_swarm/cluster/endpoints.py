"""Where a manager of somebody's swarm answers, found as docker's own command finds it: by a context, or by an address.

TLS is described by the context, or beside an address by DOCKER_TLS_VERIFY and DOCKER_CERT_PATH.
"""

from __future__ import annotations

import dataclasses
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from pytest_swarm.host.engine_address import NoSuchContext, configuration_folder, read_context
from pytest_swarm.host.engine_client import API_TIMEOUT_SECONDS, OLDEST_API, causes_of
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker
    from docker.tls import TLSConfig

LOCAL = "unix:///var/run/docker.sock"
OLDEST_VERSION = ".".join(map(str, OLDEST_API))


class NoSwarm(ExpectedError):
    """What was named leads to no manager of a swarm; the message is one line and says what would."""


@dataclasses.dataclass(frozen=True)
class Endpoint:
    """An engine's API; `name` is what the user calls it. Without `tls` it is spoken to in plain text."""

    name: str
    url: str
    tls: TLSConfig | None = None

    @property
    def machine(self) -> str:
        """The address of the engine's machine."""
        host = urlsplit(self.url).hostname if not self.url.startswith("unix:") else None
        return host if host not in (None, "localhost") else "127.0.0.1"


def endpoint_of_host(url: str, environment: Mapping[str, str] = os.environ) -> Endpoint:
    """The engine at an address: unix, tcp or ssh. Raises NoSwarm for certificates that are not there."""
    is_verified = bool(environment.get("DOCKER_TLS_VERIFY"))
    if not url.startswith("tcp://") or not (is_verified or environment.get("DOCKER_TLS")):
        return Endpoint(url, url)
    folder = environment.get("DOCKER_CERT_PATH") or configuration_folder(environment)
    return Endpoint(url, url, _certificates(Path(folder), is_verified=is_verified))


def endpoint_of_context(name: str, environment: Mapping[str, str] = os.environ) -> Endpoint:
    """The engine that a context names. Raises NoSwarm when there is none."""
    if name == "default":
        return dataclasses.replace(endpoint_of_host(environment.get("DOCKER_HOST") or LOCAL, environment), name=name)
    try:
        context = read_context(name, environment)
    except NoSuchContext as error:
        raise NoSwarm(str(error)) from None
    if not context.url.startswith("tcp://") or (context.is_verified and not context.certificates.is_dir()):
        return Endpoint(name, context.url)
    return Endpoint(name, context.url, _certificates(context.certificates, is_verified=context.is_verified))


def open_client(endpoint: Endpoint) -> docker.DockerClient:
    """Connect to the engine. Raises NoSwarm when none answers."""
    import docker
    from docker.errors import DockerException

    from pytest_swarm.host.transport import ClosingAdapter, SshAdapter, TlsAdapter

    is_ssh = endpoint.url.startswith("ssh://")
    try:
        client = docker.DockerClient(
            base_url=LOCAL if is_ssh else endpoint.url,
            tls=endpoint.tls or False,
            version=OLDEST_VERSION,
            timeout=API_TIMEOUT_SECONDS,
        )
        if is_ssh:
            client.api.get_adapter(client.api.base_url).close()
            client.api.mount(client.api.base_url, SshAdapter(endpoint.url, API_TIMEOUT_SECONDS))
        elif endpoint.url.startswith("unix://"):
            client.api.get_adapter(client.api.base_url).close()
            client.api.mount(client.api.base_url, ClosingAdapter(f"http+{endpoint.url}", API_TIMEOUT_SECONDS))
        elif endpoint.tls is not None:
            client.api.mount("https://", TlsAdapter(client.api.verify))
    except (DockerException, OSError, ValueError) as error:
        address = re.sub(r"(?<=:)[^/@]+(?=@)", "***", endpoint.url)
        raise NoSwarm(f"{address} cannot be used: {one_line(error)}") from None
    try:
        # docker-py asks for the engine's own version only while it is made. An older one would lose what it does not
        # know of a service when that is changed, and newer engines refuse it.
        client.api._version = client.version(api_version=False)["ApiVersion"]
    except (DockerException, OSError, ValueError) as error:
        client.close()
        raise NoSwarm(f"nothing answers at {endpoint.url}: {_reason(error)}{_hint(endpoint, error)}") from None
    return client


def _reason(error: BaseException) -> str:
    """What the engine said, or lies at the bottom of an error."""
    causes = [*causes_of(error)]
    return one_line(next((each for each in causes if getattr(each, "explanation", None)), causes[-1]))


def _hint(endpoint: Endpoint, error: BaseException) -> str:
    is_plain = endpoint.url.startswith("tcp://") and endpoint.tls is None
    if not is_plain or "refused" in _reason(error):
        return ""
    return "; if it wants TLS, set DOCKER_TLS_VERIFY=1 and DOCKER_CERT_PATH, or name a context that has certificates"


def _certificates(folder: Path, *, is_verified: bool) -> TLSConfig:
    """Those of a folder, by the names that docker gives them; not all have to be there."""
    from docker.tls import TLSConfig

    authority, certificate, key = (folder / name for name in ("ca.pem", "cert.pem", "key.pem"))
    return TLSConfig(
        client_cert=(str(certificate), str(key)) if key.exists() else None,
        ca_cert=str(authority) if authority.exists() else None,
        verify=is_verified,
    )
