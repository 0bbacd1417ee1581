"""Finds an engine as the Docker CLI does, or else as testcontainers does.

A context has its TLS settings; with a URL they come from DOCKER_TLS_VERIFY and DOCKER_CERT_PATH.
"""

from __future__ import annotations

import dataclasses
import functools
import hashlib
import json
import os
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from pytest_swarm.runtime.engine_variables import Pin, current_pin, pinned_environment
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.ownership import PREFIX

if TYPE_CHECKING:
    from docker.tls import TLSConfig

_SOCKET = Path("/var/run/docker.sock")
_UNIX = "unix://"
_DEFAULT = "default"
_TESTCONTAINERS_SETTING = "tc.host in ~/.testcontainers.properties"


class NoSuchContext(ExpectedError):
    """The Docker context does not exist. The message lists those that do."""


@dataclasses.dataclass(frozen=True)
class Context:
    """The endpoint of a Docker context. The `certificates` folder may not exist."""

    url: str
    certificates: Path
    is_verified: bool


@dataclasses.dataclass(frozen=True)
class EngineAddress:
    """An engine's API URL, and the Docker context that points to it, if any. Otherwise the user corrects `setting`."""

    url: str
    context: str = ""
    setting: str = "DOCKER_HOST"

    @property
    def origin(self) -> str:
        return f"the Docker context {self.context}" if self.context else self.setting


@dataclasses.dataclass(frozen=True)
class EngineEndpoint:
    """An engine's API. `name` is the user's context name or URL. Without `tls` the connection is plain text."""

    name: str
    url: str
    tls: TLSConfig | None = None

    @property
    def machine(self) -> str:
        """The address of the engine's machine."""
        host = urlsplit(self.url).hostname if not self.url.startswith("unix:") else None
        return host if host not in (None, "localhost") else "127.0.0.1"


def engine_address() -> EngineAddress:
    """Return the engine that hosts the clusters. It is found once, from the pinned variables. Raises NoSuchContext."""
    return _address_for(current_pin())


@functools.cache
def _address_for(pin: Pin) -> EngineAddress:
    return find_engine(pin.environment())


def find_engine(environment: Mapping[str, str]) -> EngineAddress:
    """Find an engine by DOCKER_HOST, DOCKER_CONTEXT, the current context, or the default sockets.

    Skips a cluster node, as exported by `cluster env`, and a remote current context if there is a local engine.
    If none of these leads to an engine, testcontainers' `tc.host` applies. Raises NoSuchContext.
    """
    host = environment.get("DOCKER_HOST", "")
    if host and not is_node(host):
        return EngineAddress(host)
    context = environment.get("DOCKER_CONTEXT") or current_context(environment)
    socket = _default_socket(environment)
    local = EngineAddress(f"{_UNIX}{socket}")
    if context == _DEFAULT:
        if environment.get("DOCKER_CONTEXT") or socket.exists():
            return local
        return _testcontainers_address() or local
    url = read_context(context, environment).url
    # The current context is often left from a deploy.
    if not url.startswith(_UNIX) and not environment.get("DOCKER_CONTEXT") and socket.exists():
        return local
    return EngineAddress(url, context)


def engine_environment() -> dict[str, str]:
    """Return an environment in which the Docker CLI uses the engine that hosts the clusters."""
    address = engine_address()
    environment = pinned_environment()
    others = {name: value for name, value in environment.items() if name not in ("DOCKER_HOST", "DOCKER_CONTEXT")}
    # Only the context has its certificates.
    if address.context and not address.url.startswith(_UNIX):
        return {**others, "DOCKER_CONTEXT": address.context}
    return {**others, "DOCKER_HOST": address.url}


def endpoint_of_host(url: str, environment: Mapping[str, str] = os.environ) -> EngineEndpoint:
    """Return the endpoint for a unix, tcp or ssh URL."""
    verify = bool(environment.get("DOCKER_TLS_VERIFY"))
    if not url.startswith("tcp://") or not (verify or environment.get("DOCKER_TLS")):
        return EngineEndpoint(url, url)
    folder = environment.get("DOCKER_CERT_PATH") or configuration_folder(environment)
    return EngineEndpoint(url, url, _tls_config(Path(folder), verify=verify))


def endpoint_of_named_context(name: str, environment: Mapping[str, str] = os.environ) -> EngineEndpoint:
    """Return the endpoint of a context other than `default`. Raises NoSuchContext."""
    context = read_context(name, environment)
    if not context.url.startswith("tcp://") or (context.is_verified and not context.certificates.is_dir()):
        return EngineEndpoint(name, context.url)
    return EngineEndpoint(name, context.url, _tls_config(context.certificates, verify=context.is_verified))


def configuration_folder(environment: Mapping[str, str]) -> Path:
    return Path(environment.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"))


def read_context(name: str, environment: Mapping[str, str]) -> Context:
    """Read a context that `docker context create` wrote. Raises NoSuchContext."""
    # docker-py finds no contexts without a config.json, which that command does not need.
    folder = configuration_folder(environment) / "contexts"
    digest = hashlib.sha256(name.encode()).hexdigest()
    try:
        endpoint = json.loads((folder / "meta" / digest / "meta.json").read_bytes())["Endpoints"]["docker"]
        is_verified = not endpoint.get("SkipTLSVerify", False)
        return Context(str(endpoint["Host"]), folder / "tls" / digest / "docker", is_verified)
    except (OSError, ValueError, KeyError):
        known = [json.loads(path.read_bytes()).get("Name", "") for path in folder.glob("meta/*/meta.json")]
        raise NoSuchContext(f"docker has no context {name!r}: it has {', '.join(sorted(known)) or 'none'}") from None


def is_node(host: str) -> bool:
    """Whether the address is the API socket of a cluster node."""
    if not host.startswith(_UNIX):
        return False
    folder = Path(host.removeprefix(_UNIX)).parent.parent
    return folder.parent == Path(tempfile.gettempdir()) and folder.name.startswith(PREFIX)


def current_context(environment: Mapping[str, str]) -> str:
    try:
        settings = json.loads((configuration_folder(environment) / "config.json").read_bytes())
        return str(settings.get("currentContext") or _DEFAULT)
    except (OSError, ValueError, AttributeError):
        return _DEFAULT


def _testcontainers_address() -> EngineAddress | None:
    """Return the engine that the user has configured for testcontainers, if any."""
    try:
        # The import loads docker-py and reads the user's settings, so it is left until they matter.
        from testcontainers.core.config import testcontainers_config
    except (OSError, ValueError):  # the settings are unreadable or invalid
        return None
    url = testcontainers_config.tc_properties_get_tc_host()
    if not url or is_node(url):
        return None
    return EngineAddress(url, setting=_TESTCONTAINERS_SETTING)


def _default_socket(environment: Mapping[str, str]) -> Path:
    """Return Docker's standard socket, or that of rootless Docker if only that one exists."""
    rootless = Path(environment.get("XDG_RUNTIME_DIR") or f"/run/user/{os.getuid()}", "docker.sock")
    return rootless if rootless.exists() and not _SOCKET.exists() else _SOCKET


def _tls_config(folder: Path, *, verify: bool) -> TLSConfig:
    """Load the certificates that a folder has under Docker's file names; each is optional."""
    from docker.tls import TLSConfig

    authority, certificate, key = (folder / name for name in ("ca.pem", "cert.pem", "key.pem"))
    return TLSConfig(
        client_cert=(str(certificate), str(key)) if key.exists() else None,
        ca_cert=str(authority) if authority.exists() else None,
        verify=verify,
    )
