"""Skips ports that another program or container was using before a service published them."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Set

from orchestrator.model.network import NetworkConfiguration
from orchestrator.network.balancing.port_rules import (
    Listener,
    Port,
    balanced_in,
    ports_in_use,
    published,
    without_ports,
)
from orchestrator.network.commands import CommandFailed, run
from orchestrator.network.netlink import MissingKernelOption
from orchestrator.network.sock_diag import PROTOCOLS, listeners

logger = logging.getLogger(__name__)

ENGINE_TIMEOUT_S = 1.0
"""Timeout for the engine's response, which delays the load balancers. On timeout, a port stays with its owner."""


async def _no_ports() -> frozenset[Port]:
    return frozenset()


class PortClaims:
    """Tracks the published ports that this node has claimed, and those that it must not claim.

    `task_ports` returns the host-mode ports of the node's tasks. Those ports may move to the mesh.
    """

    def __init__(self, task_ports: Callable[[], Awaitable[Set[Port]]] = _no_ports) -> None:
        self._task_ports = task_ports
        self._claimed: frozenset[Port] | None = None
        """The claimed ports; None after a start, when the kernel's rules show what an earlier `swarmd` claimed."""
        self.conflicts: dict[Port, str] = {}
        """The ports that other programs use, each with the name of the service that publishes it."""
        self._unsupported: dict[str, str] = {}
        """A warning for each protocol whose listeners the kernel cannot list."""

    async def permitted(self, configuration: NetworkConfiguration) -> NetworkConfiguration:
        """Return the configuration without the published ports that other programs use. Raises `OSError`."""
        desired = published(configuration)
        if self._claimed is None:
            self._claimed = await _read_balanced_ports()
        conflicts = frozenset[Port]()
        if new := desired.keys() - self._claimed:
            conflicts = ports_in_use(configuration, await self._listeners()) & new
            if new_conflicts := conflicts - self.conflicts.keys():
                conflicts -= new_conflicts & await self._ports_of_tasks()
        for port in sorted(conflicts - self.conflicts.keys()):
            logger.warning("%s", _conflict_warning(port, desired[port]))
        self.conflicts = {port: desired[port] for port in sorted(conflicts)}
        self._claimed = frozenset(desired.keys() - conflicts)
        return without_ports(configuration, conflicts)

    async def _listeners(self) -> frozenset[Listener]:
        """List the node's listeners. A kernel that cannot list them must not keep the node from serving."""
        found = frozenset[Listener]()
        for protocol in PROTOCOLS:
            try:
                found |= await asyncio.to_thread(listeners, protocol)
            except MissingKernelOption as error:
                if protocol not in self._unsupported:
                    self._unsupported[protocol] = _unsupported_warning(protocol, error)
                    logger.warning("%s", self._unsupported[protocol])
        return found

    async def _ports_of_tasks(self) -> Set[Port]:
        try:
            async with asyncio.timeout(ENGINE_TIMEOUT_S):
                return await self._task_ports()
        except OSError as error:
            logger.warning("the ports of the node's tasks are unknown: %s", error or "the engine is not responding")
            return frozenset()

    @property
    def warnings(self) -> list[str]:
        """One line for each port conflict, and for each protocol whose conflicts cannot be detected."""
        return [
            *(_conflict_warning(port, service) for port, service in self.conflicts.items()),
            *self._unsupported.values(),
        ]


def _conflict_warning(port: Port, service: str) -> str:
    protocol, number = port
    return (
        f"port {number}/{protocol} of service {service} is not served on this node: another program or container is "
        "using it"
    )


def _unsupported_warning(protocol: str, error: MissingKernelOption) -> str:
    return (
        f"{error.strerror}, so services take their published {protocol} ports even if another program is using them: "
        "boot a kernel with this option, or keep those ports free"
    )


async def _read_balanced_ports() -> frozenset[Port]:
    try:
        return balanced_in(await run("nft", "list", "chain", "ip", "swarm", "services"))
    except CommandFailed:
        # The chain does not exist yet.
        return frozenset()
