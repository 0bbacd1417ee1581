"""The overlay networks of this node: the engine's bridges, and the tunnels that join them to the other nodes' bridges.

Only differences are applied (`overlay_rules`), so a restart of `swarmd` disturbs no traffic.
"""

import asyncio
import contextlib
import errno
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import TypeVar

from msgspec import Struct

from orchestrator.interfaces import BridgeNetworks
from orchestrator.model.docker import OVERLAY_MTU_BYTES
from orchestrator.model.network import AttachedNetwork, NetworkConfiguration
from orchestrator.network import rtnetlink
from orchestrator.network.kernel_settings import set_bridge_settings
from orchestrator.network.overlay import overlay_rules
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX, Tunnel, TunnelChanges, bridge_name, plan_tunnels
from orchestrator.network.rtnetlink import BRIDGE, VETH, VXLAN, indexes

Answer = TypeVar("Answer")

logger = logging.getLogger(__name__)

ENGINE_DEADLINE_S = 10.0
"""For one change of the engine's networks. Balancers and managers wait for it."""


class Devices(Struct, frozen=True):
    """What the kernel has of ours."""

    bridges: frozenset[str]
    tunnels: tuple[Tunnel, ...]
    """Ordered by name."""


class Tunnels:
    """VXLAN devices of ours in the network namespace of the calling thread. Methods block, and raise `OSError`."""

    def observe(self) -> Devices:
        bridges = {index: name for name, index in indexes(BRIDGE, BRIDGE_PREFIX).items()}
        peers = rtnetlink.tunnel_peers()
        tunnels = [
            Tunnel(
                name=link.name,
                vni=link.vni,
                port=link.port,
                bridge=bridges.get(link.master, ""),
                peers=tuple(sorted(peers.get(link.index, ()))),
                is_up=link.is_up,
            )
            for link in rtnetlink.links(VXLAN, overlay_rules.TUNNEL_PREFIX)
        ]
        return Devices(
            bridges=frozenset(bridges.values()),
            tunnels=tuple(sorted(tunnels, key=lambda tunnel: tunnel.name)),
        )

    def change(self, changes: TunnelChanges) -> None:
        """Make the changes in their order. Stops at the first that the kernel refuses."""
        tunnels = indexes(VXLAN, overlay_rules.TUNNEL_PREFIX)
        for name in changes.delete:
            rtnetlink.delete_link(tunnels.pop(name))
        for tunnel in changes.create:
            rtnetlink.add_tunnel(tunnel.name, tunnel.vni, tunnel.port, OVERLAY_MTU_BYTES)
        tunnels = indexes(VXLAN, overlay_rules.TUNNEL_PREFIX)
        bridges = indexes(BRIDGE, BRIDGE_PREFIX)
        for name, peer in changes.add_peers:
            rtnetlink.add_peer(tunnels[name], peer)
        for name, peer in changes.remove_peers:
            rtnetlink.remove_peer(tunnels[name], peer)
        for name, bridge in changes.attach:
            if bridge not in bridges:
                raise OSError(errno.ENODEV, f"overlay: the engine has no bridge {bridge}")
            rtnetlink.attach_link(tunnels[name], bridges[bridge])

    def forget_neighbours(self, addresses: Collection[str]) -> None:
        """Make the kernel look up these addresses again at the next packet to them."""
        bridges = indexes(BRIDGE, BRIDGE_PREFIX).values()
        for index, address in rtnetlink.looked_up_neighbours():
            if index in bridges and address in addresses:
                rtnetlink.forget_neighbour(index, address)


def _enable_hairpin() -> None:
    """Put the containers' ports into hairpin mode (`switching_rules`). Not the tunnels: they would flood in a loop."""
    bridges = indexes(BRIDGE, BRIDGE_PREFIX).values()
    for link in rtnetlink.links(VETH):
        if link.master in bridges and not link.has_hairpin:
            rtnetlink.enable_hairpin(link.index)


class Overlay:
    def __init__(self, bridge_networks: BridgeNetworks) -> None:
        self._bridge_networks = bridge_networks
        self._tunnels = Tunnels()
        self._ensured: dict[str, AttachedNetwork] = {}
        self._refusals: dict[str, str] = {}
        """Network id -> the engine's latest reason for refusing it."""
        self._held: set[str] | None = None
        """Ids of the cluster networks that the engine has; None if unknown."""
        self._is_engine_silent = False
        """Whether the engine did not answer during the present `apply`. Then it is not asked again."""

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[str]:
        """Carry exactly the configuration's networks. Returns the ids of those that the engine refuses.

        The engine is asked only for changes, so that balancers can change even if it hangs. A network that is no longer
        wanted but still in use stays until a later call. Raises `OSError` when the kernel refuses.
        """
        # Removals come first: another network may have the subnet by now.
        self._is_engine_silent = False
        wanted = {network.network_id for network in configuration.networks}
        await self._remove_others(wanted)
        self._refusals = {network_id: reason for network_id, reason in self._refusals.items() if network_id in wanted}
        present = await asyncio.to_thread(self._tunnels.observe)
        if await self._ensure_bridges(configuration.networks, present.bridges):
            present = await asyncio.to_thread(self._tunnels.observe)
        desired = _desired(configuration, present)
        changes = plan_tunnels(desired, present.tunnels)
        if changes != TunnelChanges():
            await asyncio.to_thread(lambda: self._tunnels.change(changes))
            logger.info("overlay changed", extra={"revision": configuration.revision, "tunnels": len(desired)})
        # A task's container exists before the configuration that makes it an endpoint.
        await asyncio.to_thread(_enable_hairpin)
        return frozenset(self._refusals)

    async def is_whole(self, configuration: NetworkConfiguration) -> bool:
        """Whether the bridges and tunnels are as `apply` left them. Raises `OSError`."""
        present = await asyncio.to_thread(self._tunnels.observe)
        carried = {network.network_id for network in configuration.networks}.difference(self._refusals)
        if not present.bridges.issuperset(map(bridge_name, carried)):
            return False
        return plan_tunnels(_desired(configuration, present), present.tunnels) == TunnelChanges()

    async def forget_neighbours(self, addresses: Collection[str]) -> None:
        """Let the kernel look up these addresses again: other containers may have them now."""
        if addresses:
            await asyncio.to_thread(lambda: self._tunnels.forget_neighbours(addresses))

    async def remove(self) -> None:
        """Remove all tunnels and networks of the cluster. Raises `OSError` if one is still in use, after the others."""
        present = await asyncio.to_thread(self._tunnels.observe)
        names = tuple(tunnel.name for tunnel in present.tunnels)
        await asyncio.to_thread(lambda: self._tunnels.change(TunnelChanges(delete=names)))
        self._ensured.clear()
        self._held = None
        refusals = []
        for network_id in await self._bridge_networks.names():
            try:
                await self._bridge_networks.remove(network_id)
            except OSError as refusal:
                refusals.append(refusal)
        if refusals:
            raise refusals[0]

    async def _ensure_bridges(self, networks: Sequence[AttachedNetwork], present: Collection[str]) -> bool:
        """Create missing networks in the engine. Returns whether it was asked, and so may have created bridges."""
        asked = False
        for network in networks:
            name = bridge_name(network.network_id)
            if self._ensured.get(network.network_id) != network or name not in present:
                asked = True
                if not await self._ensure(network, name):
                    continue
                if name not in present and name not in (await asyncio.to_thread(self._tunnels.observe)).bridges:
                    # Somebody has deleted the device. The engine does not notice, and still has the network.
                    self._ensured.pop(network.network_id, None)
                    if not await self._ensure(network, name, anew=True):
                        continue
            await asyncio.to_thread(set_bridge_settings, name)
        return asked

    async def _ensure(self, network: AttachedNetwork, name: str, *, anew: bool = False) -> bool:
        """Create the network if it is missing. Returns whether the engine has it; a refusal affects no other one."""
        try:
            if anew:
                await self._ask(lambda: self._bridge_networks.remove(network.network_id))
            is_settled = await self._ask(lambda: self._bridge_networks.ensure(network, name))
        except OSError as refusal:
            if self._refusals.get(network.network_id) != str(refusal):
                logger.error("could not set up network: %s", refusal, extra={"network_id": network.network_id})
            self._refusals[network.network_id] = str(refusal)
            self._ensured.pop(network.network_id, None)
            self._held = None
            return False
        self._refusals.pop(network.network_id, None)
        if is_settled:
            self._ensured[network.network_id] = network
        if self._held is not None:
            self._held.add(network.network_id)
        return True

    async def _remove_others(self, network_ids: Collection[str]) -> None:
        if self._held is None:
            try:
                self._held = set(await self._ask(self._bridge_networks.names))
            except OSError as error:
                logger.error("networks cannot be removed yet: %s", error)
                return
        for network_id in sorted(self._held.difference(network_ids)):
            self._ensured.pop(network_id, None)
            try:
                await self._ask(partial(self._bridge_networks.remove, network_id))
            except OSError as error:
                logger.warning("network is kept for now: %s", error, extra={"network_id": network_id})
            else:
                self._held.discard(network_id)

    async def _ask(self, question: Callable[[], Awaitable[Answer]]) -> Answer:
        """The engine's answer. Raises `OSError` when it refuses or does not answer."""
        if not self._is_engine_silent:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ENGINE_DEADLINE_S):
                    return await question()
        self._is_engine_silent = True
        raise TimeoutError(f"the node's engine did not respond within {ENGINE_DEADLINE_S:g} s")


def _desired(configuration: NetworkConfiguration, present: Devices) -> list[Tunnel]:
    """The tunnels of all networks whose bridge is there."""
    wanted = overlay_rules.desired_tunnels(configuration)
    return [tunnel for tunnel in wanted if tunnel.bridge in present.bridges]
