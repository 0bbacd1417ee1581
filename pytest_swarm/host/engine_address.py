"""Which engine hosts the clusters: the one that the docker command uses, as long as it is on this machine."""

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
_ANSWER_SECONDS = 10.0


class NoSuchContext(ExpectedError):
    """Docker has no context of this name; the message is one line and says which there are."""


@dataclasses.dataclass(frozen=True)
class Context:
    """Where a context of docker's leads. The folder of `certificates` need not be there."""

    url: str
    certificates: Path
    is_verified: bool


@dataclasses.dataclass(frozen=True)
class EngineAddress:
    """An engine's API. `context` is the one of docker's that leads there, `passed_over` one of another machine."""

    url: str
    context: str = ""
    passed_over: str = ""


def engine_address(environment: Mapping[str, str] = os.environ) -> EngineAddress:
    """Look where the docker command looks: DOCKER_HOST, DOCKER_CONTEXT, the current context, the usual sockets.

    Passed over are a node of a cluster, as `cluster env` names it, and contexts of other machines, also of virtual ones
    such as Docker Desktop's and Colima's: no cluster can boot there. Raises NoSuchContext for one that is not there.
    """
    host = environment.get("DOCKER_HOST", "")
    if host and not names_a_node(host):
        return EngineAddress(host)
    context = environment.get("DOCKER_CONTEXT") or _current_context(environment)
    if context == _DEFAULT:
        return EngineAddress(f"{_UNIX}{_usual_socket(environment)}")
    url = read_context(context, environment).url
    if url.startswith(_UNIX) and _is_here(url.removeprefix(_UNIX)):
        return EngineAddress(url, context)
    return EngineAddress(f"{_UNIX}{_usual_socket(environment)}", passed_over=context)


def engine_environment(environment: Mapping[str, str] = os.environ) -> dict[str, str]:
    """The environment in which docker-py and the docker command use that engine."""
    return {**environment, "DOCKER_HOST": engine_address(environment).url}


def configuration_folder(environment: Mapping[str, str]) -> Path:
    """Where the docker command keeps its settings."""
    return Path(environment.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"))


def read_context(name: str, environment: Mapping[str, str]) -> Context:
    """A context as `docker context create` has written it. Raises NoSuchContext.

    docker-py finds none where there is no config.json, which that command does not need.
    """
    folder = configuration_folder(environment) / "contexts"
    digest = hashlib.sha256(name.encode()).hexdigest()
    try:
        endpoint = json.loads((folder / "meta" / digest / "meta.json").read_bytes())["Endpoints"]["docker"]
        is_verified = not endpoint.get("SkipTLSVerify", False)
        return Context(str(endpoint["Host"]), folder / "tls" / digest / "docker", is_verified)
    except (OSError, ValueError, KeyError):
        known = [json.loads(path.read_bytes()).get("Name", "") for path in folder.glob("meta/*/meta.json")]
        raise NoSuchContext(f"docker has no context {name!r}: it has {', '.join(sorted(known)) or 'none'}") from None


def names_a_node(host: str) -> bool:
    """Whether this is the address of the API socket of a cluster's node."""
    if not host.startswith(_UNIX):
        return False
    folder = Path(host.removeprefix(_UNIX)).parent.parent
    return folder.parent == Path(tempfile.gettempdir()) and folder.name.startswith(PREFIX)


def _current_context(environment: Mapping[str, str]) -> str:
    """What `docker context use` has chosen."""
    try:
        settings = json.loads((configuration_folder(environment) / "config.json").read_bytes())
        return str(settings.get("currentContext") or _DEFAULT)
    except (OSError, ValueError, AttributeError):
        return _DEFAULT


def _usual_socket(environment: Mapping[str, str]) -> Path:
    """Docker's own, or that of rootless Docker where it is alone."""
    rootless = Path(environment.get("XDG_RUNTIME_DIR") or f"/run/user/{os.getuid()}", "docker.sock")
    return rootless if rootless.exists() and not _SOCKET.exists() else _SOCKET


@functools.cache
def _is_here(path: str) -> bool:
    """Whether this machine's own kernel runs the engine: nodes are reached through sockets, which lead into no other.

    One that does not answer is taken to be here, and complained about later.
    """
    answer = b""
    try:
        with socket.socket(socket.AF_UNIX) as engine:
            engine.settimeout(_ANSWER_SECONDS)
            engine.connect(path)
            engine.sendall(b"GET /version HTTP/1.0\r\nHost: docker\r\n\r\n")
            while piece := engine.recv(1 << 16):
                answer += piece
    except OSError:
        return True
    kernel = re.search(r'"KernelVersion": *"([^"]+)"', answer.decode(errors="replace"))
    return kernel is None or _with_patch(kernel[1]) == _with_patch(os.uname().release)


def _with_patch(release: str) -> str:
    """A kernel's release as Docker says it: 6.1-custom is 6.1.0-custom there."""
    return re.sub(r"^(\d+\.\d+)(?!\.?\d)", r"\1.0", release)
