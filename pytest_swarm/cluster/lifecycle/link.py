"""A process's connection to a cluster: the nodes' sockets and ports, the loads' files, and the engine's clock.

All of it goes through one relay. That is a container of its own, because faults kill and pause nodes.
"""

from __future__ import annotations

import contextlib
import dataclasses
import secrets
import socket
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.images.shared_programs import program_mounts
from pytest_swarm.runtime.clock import EngineClock, following
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.host.relay.container import Relay, RelayFailed, Target
from pytest_swarm.runtime.host.relay.listeners import LOOPBACK, Listeners

if TYPE_CHECKING:
    import docker

SOCKET_NAME = "docker.sock"
LOADS_MOUNT = "/var/lib/swarm-loads"
RELAY_NAME = "relay"
BROKEN = "the connection to the Docker Engine broke"
_NODES_MOUNT = "/run/nodes"
_HEARTBEAT_SECONDS = 1.0
_SILENCE_SECONDS = 30.0
_STALL_SECONDS = 3.0
"""A longer time between two responses to the heartbeat is a stall, and not just a busy machine."""
_FIRST_READINGS = 3


@dataclasses.dataclass(frozen=True)
class LinkStall:
    """A period on the engine's clock in which the link stayed open, but no heartbeat got a response."""

    began: float
    ended: float


def volume_mount(owner: Owner, what: str, target: str) -> Any:
    """Return the mount of one of a cluster's volumes, which the engine creates on first use."""
    from docker.types import Mount

    return Mount(target, owner.name_of(what), type="volume", no_copy=True, labels=owner.labels)


def socket_mount(owner: Owner, node: str, target: str) -> Any:
    """Return the mount of the volume with a node's API socket."""
    return volume_mount(owner, f"{node}-api", target)


def loads_mount(owner: Owner) -> Any:
    """Return the mount of the volume with a folder for each running load."""
    return volume_mount(owner, "loads", LOADS_MOUNT)


class Link:
    """Connects to the cluster of `owner`, whose nodes need not exist yet. Raises as `Relay` does. The caller closes it.

    `interruptions` lists the breaks of the connection and the jumps of the clock. If the link `reconnects`, a break
    costs only the connections that were open. `stalls` only delay what the link carries, so they spoil few runs.
    """

    def __init__(
        self, host: docker.DockerClient, image: str, owner: Owner, nodes: Sequence[str], *, reconnects: bool = True
    ) -> None:
        self.interruptions: list[str] = []
        self.stalls: list[LinkStall] = []
        self.clock = EngineClock()
        self._host = host
        self._image = image
        self._owner = owner
        self._nodes = nodes
        self._reconnects = reconnects
        self._is_broken = False
        self._checking = threading.Lock()
        self._is_closing = threading.Event()
        self._monitor = threading.Thread(target=self._watch, name="link", daemon=True)
        self._relay = self._new_relay()
        with contextlib.ExitStack() as resources:
            resources.callback(lambda: self._relay.close())
            self._listeners = resources.enter_context(contextlib.closing(Listeners(self._carry)))
            for _ in range(_FIRST_READINGS):
                self._read_clock()
            self._last_response = time.monotonic()
            resources.enter_context(following(self.clock))
            self._monitor.start()
            self._resources = resources.pop_all()

    def serve_node(self, node: str, path: Path) -> None:
        """Make a node's API available at a path on this machine."""
        self._listeners.serve_socket(path, f"{_NODES_MOUNT}/{node}/{SOCKET_NAME}")

    def forward(self, address: str, port: int) -> tuple[str, int]:
        """Return the host and port on this machine that lead to an address on the cluster's network."""
        return LOOPBACK, self._listeners.serve_port(address, port)

    def connect(self, target: Target) -> socket.socket:
        return self._relay.connect(target)

    def routes(self) -> str:
        """Return /proc/net/route of the engine's machine. Raises OSError."""
        return self._relay.read(("routes",))

    def cpu_counters(self) -> str:
        """Return /proc/pressure/cpu and /proc/stat of the engine's machine. Raises OSError, also if it lacks one."""
        return self._relay.read(("cpu",))

    def check(self) -> bool:
        """Read the engine's clock, and record any interruption or stall. Return whether the connection works."""
        with self._checking:
            if self._is_broken:
                return False
            try:
                jump = self._read_clock()
            except OSError:
                self._is_broken = True
                self.interruptions.append(BROKEN)
                self._relay.disconnect()
                return False
            if jump:
                self.interruptions.append(f"the engine's clock jumped by {jump:+.1f} s, or this machine was suspended")
            self._record_response()
            return True

    def wait(self) -> None:
        """Wait until a link that does not reconnect has broken."""
        self._monitor.join()

    def close(self) -> None:
        self._is_closing.set()
        # A relay that is starting would be left behind.
        self._monitor.join()
        self._resources.close()

    def _new_relay(self) -> Relay:
        owner = self._owner
        sockets = [socket_mount(owner, node, f"{_NODES_MOUNT}/{node}") for node in self._nodes]
        return Relay(
            self._host,
            self._image,
            name=owner.name_of(f"{RELAY_NAME}-{secrets.token_hex(2)}"),
            labels=owner.labels,
            mounts=[*sockets, loads_mount(owner), *program_mounts(self._host, self._image)],
            # It listens on no port. From here it sees the machine's routes, and reaches the cluster's network.
            network_mode="host",
        )

    def _carry(self, connection: socket.socket, target: Target) -> None:
        self._relay.carry(connection, target)

    def _read_clock(self) -> float:
        sent = time.monotonic()
        reading = float(self._relay.read(("time",), _SILENCE_SECONDS))
        return self.clock.correct(sent, reading, time.monotonic())

    def _record_response(self) -> None:
        received = time.monotonic()
        silence = received - self._last_response
        self._last_response = received
        if silence > _STALL_SECONDS:
            now = self.clock.now()
            self.stalls.append(LinkStall(now - silence, now))

    def _watch(self) -> None:
        while not self._is_closing.wait(_HEARTBEAT_SECONDS):
            if self.check():
                continue
            if not self._reconnects:
                return
            with contextlib.suppress(RelayFailed, *engine_errors()):  # the next heartbeat tries again
                self._relay.close()
                self._relay = self._new_relay()
                self._is_broken = False
