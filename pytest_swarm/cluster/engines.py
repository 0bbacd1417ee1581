"""The orchestrators that can run a cluster: this project's, and Docker's swarm mode for comparison."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

from pytest_swarm.cluster.service_spec import PublishMode as PublishMode
from pytest_swarm.host.engine_client import API_MOUNT

API_SOCKET = f"{API_MOUNT}/docker.sock"  # inside a node, in a folder that is mounted from the host
IPVS_TABLE = Path("/proc/net/ip_vs")  # exists if the module ip_vs is loaded or built in
_MODPROBE_SECONDS = 10.0


@dataclasses.dataclass
class Engine:
    """An orchestrator with Docker's swarm API. `name` is the value of `--swarm-engine`; verdicts use `title`."""

    name: str
    title: str
    state_directory: str
    """Where a node stores its swarm state. The node's entrypoint mounts a separate disk there."""
    socket_variable: str
    """The environment variable that makes a node's API also listen on API_SOCKET."""
    boot_command: tuple[str, ...] = ()
    """An idempotent command to run in each node once its API responds."""
    needs_ipvs: bool = False
    forces_host_mode: bool = False
    """For a comparison with an orchestrator that has no routing mesh on this kernel."""

    def title_on(self, docker_version: str) -> str:
        """Return the title, followed by the nodes' Docker version if it is known."""
        return f"{self.title} ({docker_named(docker_version)})" if docker_version else self.title

    def publish_mode(self) -> PublishMode:
        """Return where services publish ports: on every node (ingress), or only where a task runs (host)."""
        return "host" if self.forces_host_mode or (self.needs_ipvs and not has_ipvs()) else "ingress"

    def header_note(self) -> str | None:
        """Return a line for pytest's header if this machine limits the engine."""
        if self.publish_mode() == "ingress":
            return None
        return f"{missing_ipvs_reason()}, so Docker's routing mesh does not work: ports are published in host mode"


Orchestrator = functools.partial(
    Engine, "orchestrator", "this project's orchestrator", "/var/lib/swarm", "SWARM_API_SOCKET"
)
DockerSwarm = functools.partial(
    Engine,
    "docker",
    "Docker's swarm mode",
    "/var/lib/docker/swarm",
    "SWARM_SOCKET",
    # The engine listens on one socket, and the CLI inside the node expects it at the default path.
    ("ln", "-sf", API_SOCKET, "/var/run/docker.sock"),
    needs_ipvs=True,
)


def engine_named(name: str) -> Engine:
    """Return the engine for a value of `--swarm-engine`, which the option has validated."""
    return {engine.name: engine for engine in (Orchestrator(), DockerSwarm())}[name]


def docker_named(version: str) -> str:
    """Return "Docker 26.1.5" for 26.1.5+dfsg1: a distribution's suffix does not help to compare results."""
    return "Docker " + re.sub(r"\+[^,]*", "", version)


@functools.cache
def has_ipvs() -> bool:
    """Whether the kernel has IPVS. Tries to load the module (as root only), because a node's engine cannot."""
    return IPVS_TABLE.exists() or (_modprobe("--quiet") and IPVS_TABLE.exists())


@functools.cache
def can_load_ipvs() -> bool:
    """Whether root could load IPVS."""
    return _modprobe("--dry-run", "--quiet")


def missing_ipvs_reason() -> str:
    """Return why IPVS is unavailable, with the remedy if there is one."""
    return "IPVS is not loaded (sudo modprobe ip_vs)" if can_load_ipvs() else "this kernel has no IPVS"


def host_mode_note(publishing: Sequence[str]) -> str:
    """Say how services differ without IPVS. `publishing` are those with a published port."""
    ports = f": {' and '.join(publishing)} publishes in host mode" if publishing else ""
    return (
        f"{missing_ipvs_reason()}, so Docker's routing mesh is unavailable{ports}; a proxy that resolves a name only "
        "once loses requests here that it would not lose on your servers"
    )


def _modprobe(*options: str) -> bool:
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        command = ["modprobe", *options, "ip_vs"]
        return subprocess.run(command, capture_output=True, timeout=_MODPROBE_SECONDS, check=False).returncode == 0
    return False
