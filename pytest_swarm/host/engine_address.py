"""Finds the engine that hosts the clusters: the one that the Docker CLI uses, provided that it is local."""

from __future__ import annotations

import dataclasses
import functools
import hashlib
import json
import os
import re
import socket
import tempfile
from collections.abc import Mapping
from pathlib import Path

from pytest_swarm.host.ownership import PREFIX
from pytest_swarm.runtime.errors import ExpectedError

_SOCKET = Path("/var/run/docker.sock")
_UNIX = "unix://"
_DEFAULT = "default"
_TIMEOUT_SECONDS = 10.0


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
    """An engine's API URL, the Docker context that points to it, and any remote context that was skipped."""

    url: str
    context: str = ""
    skipped_context: str = ""


def engine_address(environment: Mapping[str, str] = os.environ) -> EngineAddress:
    """Search as the Docker CLI does: DOCKER_HOST, DOCKER_CONTEXT, the current context, then the default sockets.

    Skips a cluster node (as exported by `cluster env`) and contexts of other machines, including the VMs of Docker
    Desktop and Colima: a cluster cannot boot there. Raises NoSuchContext.
    """
    host = environment.get("DOCKER_HOST", "")
    if host and not is_node(host):
        return EngineAddress(host)
    context = environment.get("DOCKER_CONTEXT") or current_context(environment)
    if context == _DEFAULT:
        return EngineAddress(f"{_UNIX}{_default_socket(environment)}")
    url = read_context(context, environment).url
    if url.startswith(_UNIX) and _is_local(url.removeprefix(_UNIX)):
        return EngineAddress(url, context)
    return EngineAddress(f"{_UNIX}{_default_socket(environment)}", skipped_context=context)


def engine_environment(environment: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return an environment in which docker-py and the Docker CLI use the host's engine."""
    return {**environment, "DOCKER_HOST": engine_address(environment).url}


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


def _default_socket(environment: Mapping[str, str]) -> Path:
    """Return Docker's standard socket, or that of rootless Docker if only that one exists."""
    rootless = Path(environment.get("XDG_RUNTIME_DIR") or f"/run/user/{os.getuid()}", "docker.sock")
    return rootless if rootless.exists() and not _SOCKET.exists() else _SOCKET


@functools.cache
def _is_local(path: str) -> bool:
    """Whether the engine runs on this kernel: nodes are reached through Unix sockets, which cannot cross kernels."""
    try:
        with socket.socket(socket.AF_UNIX) as engine, engine.makefile("rb") as stream:
            engine.settimeout(_TIMEOUT_SECONDS)
            engine.connect(path)
            engine.sendall(b"GET /version HTTP/1.0\r\nHost: docker\r\n\r\n")
            response = stream.read()
    except OSError:
        return True  # the caller reports the error when it connects
    kernel = re.search(r'"KernelVersion": *"([^"]+)"', response.decode(errors="replace"))
    return kernel is None or _with_patch(kernel[1]) == _with_patch(os.uname().release)


def _with_patch(release: str) -> str:
    """Normalize a kernel release as Docker does: 6.1-custom becomes 6.1.0-custom."""
    return re.sub(r"^(\d+\.\d+)(?!\.?\d)", r"\1.0", release)
