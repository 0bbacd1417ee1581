"""The orchestrators that can run a cluster: `swarmd`, and Docker's swarm mode for comparison."""

from __future__ import annotations

import dataclasses
import functools
import re
from typing import TYPE_CHECKING

from pytest_swarm.cluster.services.service_spec import PublishMode as PublishMode
from pytest_swarm.runtime.host.engine_client import API_MOUNT
from pytest_swarm.runtime.host.short_lived import output_of

if TYPE_CHECKING:
    import docker

API_SOCKET = f"{API_MOUNT}/docker.sock"  # inside a node, in a volume that the relay mounts too
STAND_IN = "nftables instead of IPVS"
HOST_MODE = (
    "ports are published in host mode, as they were for the baseline; that loses fewer requests than Docker's routing "
    "mesh: to test the mesh, save a new baseline without comparing"
)
# A container has no modules to load. With SYS_MODULE, the kernel itself loads the one named like an unknown interface.
_FIND_IPVS = "[ -e /proc/net/ip_vs ] || ip link show ip_vs >/dev/null 2>&1; [ ! -e /proc/net/ip_vs ] || echo found"


@dataclasses.dataclass
class Engine:
    """An orchestrator with Docker's swarm API. `name` is its value in JSON; verdicts use `title`."""

    name: str
    title: str
    state_directory: str
    """Where a node stores its swarm state. The node's entrypoint mounts a separate disk there."""
    socket_variable: str
    """The environment variable that makes a node's API also listen on API_SOCKET."""
    boot_command: tuple[str, ...] = ()
    """An idempotent command to run in each node once its API responds."""
    needs_ipvs: bool = False
    has_stand_in: bool = False
    """Whether the kernel has no IPVS, so that `cluster/balancer/` does its job in each node."""
    forces_host_mode: bool = False
    """Whether all ports are published in host mode, for a comparison with a baseline that was measured so."""
    keeps_stalled_connections: bool = False
    """Whether managers wait for TCP's next retransmission after a network fault, instead of reconnecting."""

    def title_on(self, docker_version: str) -> str:
        """Return the title, followed by the nodes' Docker version if it is known, and by the stand-in for IPVS."""
        details = [docker_named(docker_version)] if docker_version else []
        if self.has_stand_in:
            details.append(STAND_IN)
        return f"{self.title} ({', '.join(details)})" if details else self.title

    def publish_mode(self) -> PublishMode:
        """Return where services publish ports: on every node (ingress), or only where a task runs (host)."""
        return "host" if self.forces_host_mode else "ingress"

    def header_note(self) -> str | None:
        """Return a note if services do not use the routing mesh."""
        return HOST_MODE if self.forces_host_mode else None


Orchestrator = functools.partial(Engine, "orchestrator", "swarmd", "/var/lib/swarm", "SWARM_API_SOCKET")
DockerSwarm = functools.partial(
    Engine,
    "docker",
    "Docker's swarm mode",
    "/var/lib/docker/swarm",
    "SWARM_SOCKET",
    # The engine listens on one socket, and the CLI inside the node expects it at the default path.
    ("ln", "-sf", API_SOCKET, "/var/run/docker.sock"),
    needs_ipvs=True,
    keeps_stalled_connections=True,
)


def engine_named(name: str) -> Engine:
    """Return the engine for a value of `--swarm-engine`, which the option has validated."""
    return {engine.name: engine for engine in (Orchestrator(), DockerSwarm())}[name]


def engine_on(name: str, host: docker.DockerClient, node_image: str) -> Engine:
    """Return the engine with this name, with the stand-in if it needs IPVS and the host's kernel lacks that."""
    engine = engine_named(name)
    engine.has_stand_in = engine.needs_ipvs and not has_ipvs(host, node_image)
    return engine


def docker_named(version: str) -> str:
    """Return "Docker 26.1.5" for 26.1.5+dfsg1: a distribution's suffix does not help to compare results."""
    return "Docker " + re.sub(r"\+[^,]*", "", version)


@functools.cache
def has_ipvs(host: docker.DockerClient, node_image: str) -> bool:
    """Whether the host's kernel has IPVS. Tries to load the module, because a node's engine cannot."""
    from pytest_swarm.cluster.images.node import node_run_options

    # The nodes' capabilities, because some hosts reject a request for SYS_MODULE by name.
    options = node_run_options(host)
    capabilities = {name: options[name] for name in ("cap_add", "cap_drop")}
    return b"found" in output_of(host, node_image, ["-c", _FIND_IPVS], entrypoint="sh", **capabilities)
