"""What can orchestrate a cluster: our own orchestrator, or Docker's swarm mode as the yardstick."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import subprocess
from pathlib import Path
from typing import Literal

from pytest_swarm.host.engine_client import API_MOUNT

# Where each node's API socket appears on the host: a folder of the host, mounted into the node.
API_SOCKET = f"{API_MOUNT}/docker.sock"

PublishMode = Literal["ingress", "host"]

TABLE = Path("/proc/net/ip_vs")
"""There once the module ip_vs is, which Docker's routing mesh needs, whether it was loaded or built in."""
_MODPROBE_SECONDS = 10.0


@dataclasses.dataclass
class Engine:
    """An orchestrator that speaks the Docker Engine API for swarm mode; `name` is the value of `--swarm-engine`."""

    name: str
    title: str
    """What a verdict calls it."""
    state_directory: str
    """Where a node keeps what it knows of the swarm; the node's entrypoint gives it a disk of its own."""
    socket_variable: str
    """The node's environment variable that lets the API listen on API_SOCKET too."""
    boot_command: tuple[str, ...] = ()
    """A command to run in every node when its API answers, also in one that has run it before."""
    needs_ipvs: bool = False
    """Whether its routing mesh needs IPVS in the machine's kernel."""

    def publish_mode(self) -> PublishMode:
        """How services publish ports: on every node (ingress), or only where a task runs (host)."""
        return "host" if self.needs_ipvs and not has_ipvs() else "ingress"

    def header_note(self) -> str | None:
        """One line for pytest's header about a limit of this engine on this machine."""
        if self.publish_mode() == "ingress":
            return None
        return f"{why_missing()}, so Docker's routing mesh cannot answer: ports are published in host mode"


Orchestrator = functools.partial(
    Engine, "orchestrator", "this project's orchestrator", "/var/lib/swarm", "SWARM_API_SOCKET"
)
DockerSwarm = functools.partial(
    Engine,
    "docker",
    "Docker's swarm mode",
    "/var/lib/docker/swarm",
    "SWARM_SOCKET",
    # The engine listens on one socket; the CLI inside the node looks for it in the usual place.
    ("ln", "-sf", API_SOCKET, "/var/run/docker.sock"),
    needs_ipvs=True,
)


def engine_named(name: str) -> Engine:
    """Return the engine that `--swarm-engine` names; the option has checked the name."""
    return {engine.name: engine for engine in (Orchestrator(), DockerSwarm())}[name]


@functools.cache
def has_ipvs() -> bool:
    """Whether this machine's kernel has IPVS, loaded now if need be: an engine inside a node has no modules.

    Docker loads it in the same way where it runs on a machine itself. That takes root.
    """
    return TABLE.exists() or (_modprobe("--quiet") and TABLE.exists())


@functools.cache
def can_be_loaded() -> bool:
    """Whether root could load it."""
    return _modprobe("--dry-run", "--quiet")


def why_missing() -> str:
    """Say why the kernel does not balance, and what helps if anything does."""
    return "IPVS is not loaded (sudo modprobe ip_vs)" if can_be_loaded() else "this kernel has no IPVS"


def _modprobe(*options: str) -> bool:
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        command = ["modprobe", *options, "ip_vs"]
        return subprocess.run(command, capture_output=True, timeout=_MODPROBE_SECONDS, check=False).returncode == 0
    return False
