"""Skips ports that another program or container was using before a service published them."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Set

from orchestrator.model.network import NetworkConfiguration
from orchestrator.network.balancing.port_rules import Listener, Port, balanced_in, published, taken, without_ports
from orchestrator.network.commands import CommandFailed, run
from orchestrator.network.netlink import KernelLacks
from orchestrator.network.sock_diag import PROTOCOLS, listeners

logger = logging.getLogger(__name__)

ENGINE_DEADLINE_S = 1.0
"""Balancers wait for the engine's answer. Without it, a port stays with who has it."""


async def _no_ports() -> frozenset[Port]:
    return frozenset()


class PortClaims:
    """The published ports that this node has taken, and those that it may not take.

    `task_ports` returns the ports that the node's tasks have in host mode. These may change to the mesh.
    """

    def __init__(self, task_ports: Callable[[], Awaitable[Set[Port]]] = _no_ports) -> None:
        self._task_ports = task_ports
        self._held: frozenset[Port] | None = None
        """None after a start: the kernel knows what an earlier `swarmd` has taken."""
        self.refused: dict[Port, str] = {}
        """The ports that others have, each with the name of the service that publishes it."""
        self._unseen: dict[str, str] = {}
        """The protocols whose servers the kernel does not list, each with the reason."""

    async def permitted(self, configuration: NetworkConfiguration) -> NetworkConfiguration:
        """The configuration without the published ports that others have on this node. Raises `OSError`."""
        wanted = published(configuration)
        if self._held is None:
            self._held = await _balanced_so_far()
        refused = frozenset[Port]()
        if new := wanted.keys() - self._held:
            refused = taken(configuration, await self._listeners()) & new
            if doubtful := refused - self.refused.keys():
                refused -= doubtful & await self._ports_of_tasks()
        for port in sorted(refused - self.refused.keys()):
            logger.warning("%s", _explain(port, wanted[port]))
        self.refused = {port: wanted[port] for port in sorted(refused)}
        self._held = frozenset(wanted.keys() - refused)
        return without_ports(configuration, refused)

    async def _listeners(self) -> frozenset[Listener]:
        """The servers that are known: a kernel without a list of them must not keep the node from serving."""
        found = frozenset[Listener]()
        for protocol in PROTOCOLS:
            try:
                found |= await asyncio.to_thread(listeners, protocol)
            except KernelLacks as error:
                if protocol not in self._unseen:
                    self._unseen[protocol] = _explain_unseen(protocol, error)
                    logger.warning("%s", self._unseen[protocol])
        return found

    async def _ports_of_tasks(self) -> Set[Port]:
        try:
            async with asyncio.timeout(ENGINE_DEADLINE_S):
                return await self._task_ports()
        except OSError as error:
            logger.warning("the ports of the node's tasks are unknown: %s", error or "the engine is not responding")
            return frozenset()

    @property
    def warnings(self) -> list[str]:
        """One line for each port that others have, and for each protocol where nobody can tell."""
        return [*(_explain(port, service) for port, service in self.refused.items()), *self._unseen.values()]


def _explain(port: Port, service: str) -> str:
    protocol, number = port
    return (
        f"port {number}/{protocol} of service {service} is not served on this node: another program or container is "
        "using it"
    )


def _explain_unseen(protocol: str, error: KernelLacks) -> str:
    return (
        f"{error.strerror}, so services take their published {protocol} ports even if another program is using them: "
        "boot a kernel with this option, or keep those ports free"
    )


async def _balanced_so_far() -> frozenset[Port]:
    try:
        return balanced_in(await run("nft", "list", "chain", "ip", "swarm", "services"))
    except CommandFailed:
        # There is no such chain yet.
        return frozenset()
