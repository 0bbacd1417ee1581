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
from orchestrator.network.overlay import overlay_rules
from orchestrator.network.overlay.overlay_rules import BRIDGE_PREFIX, Tunnel, TunnelChanges, bridge_name, plan_tunnels
from orchestrator.network.rtnetlink import BRIDGE, VETH, VXLAN, indexes
from orchestrator.network.sysctls import set_bridge_sysctls

Result = TypeVar("Result")

logger = logging.getLogger(__name__)

ENGINE_TIMEOUT_S = 10.0
"""Timeout for one change of the engine's networks, which delays the load balancers and the managers."""


class Devices(Struct, frozen=True):
    """The cluster's bridges and tunnels that exist in the kernel."""

    bridges: frozenset[str]
    tunnels: tuple[Tunnel, ...]
    """The tunnels, sorted by name."""


class Tunnels:
    """The cluster's VXLAN devices in the calling thread's network namespace. Methods block, and raise `OSError`."""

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
        """Apply the changes in order. Stops at the first that the kernel rejects."""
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

    def flush_neighbours(self, addresses: Collection[str]) -> None:
        """Delete the neighbour entries of these addresses, so that the kernel resolves them again."""
        bridges = indexes(BRIDGE, BRIDGE_PREFIX).values()
        for index, address in rtnetlink.dynamic_neighbours():
            if index in bridges and address in addresses:
                rtnetlink.delete_neighbour(index, address)


def _enable_hairpin() -> None:
    """Enable hairpin mode (`bridge_netfilter_rules`) on container ports only: tunnels would flood in a loop."""
    bridges = indexes(BRIDGE, BRIDGE_PREFIX).values()
    for link in rtnetlink.links(VETH):
        if link.master in bridges and not link.has_hairpin:
            rtnetlink.enable_hairpin(link.index)


class Overlay:
    def __init__(self, bridge_networks: BridgeNetworks) -> None:
        self._bridge_networks = bridge_networks
        self._tunnels = Tunnels()
        self._ensured: dict[str, AttachedNetwork] = {}
        self._errors: dict[str, str] = {}
        """Network id -> the engine's latest reason for refusing it."""
        self._existing: set[str] | None = None
        """Ids of the cluster networks that the engine has; None if unknown."""
        self._has_engine_timed_out = False
        """Whether the engine timed out during the current `apply`, which then makes no further engine calls."""

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[str]:
        """Set up exactly the configuration's networks, and return the ids of those that the engine rejects.

        The engine is called only for changes, so that load balancers can change even while it hangs. A network that is
        no longer needed but still in use stays until a later call. Raises `OSError` on a kernel error.
        """
        # Removals come first: another network may have the subnet by now.
        self._has_engine_timed_out = False
        configured = {network.network_id for network in configuration.networks}
        await self._remove_others(configured)
        self._errors = {network_id: reason for network_id, reason in self._errors.items() if network_id in configured}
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
        return frozenset(self._errors)

    async def is_intact(self, configuration: NetworkConfiguration) -> bool:
        """Whether the bridges and tunnels are as `apply` left them. Raises `OSError`."""
        present = await asyncio.to_thread(self._tunnels.observe)
        expected = {network.network_id for network in configuration.networks}.difference(self._errors)
        if not present.bridges.issuperset(map(bridge_name, expected)):
            return False
        return plan_tunnels(_desired(configuration, present), present.tunnels) == TunnelChanges()

    async def flush_neighbours(self, addresses: Collection[str]) -> None:
        """Delete the neighbour entries of these addresses, which may belong to other containers by now."""
        if addresses:
            await asyncio.to_thread(lambda: self._tunnels.flush_neighbours(addresses))

    async def remove(self) -> None:
        """Remove all of the cluster's tunnels and networks. If one is in use, raises `OSError` at the end."""
        present = await asyncio.to_thread(self._tunnels.observe)
        names = tuple(tunnel.name for tunnel in present.tunnels)
        await asyncio.to_thread(lambda: self._tunnels.change(TunnelChanges(delete=names)))
        self._ensured.clear()
        self._existing = None
        errors = []
        for network_id in await self._bridge_networks.names():
            try:
                await self._bridge_networks.remove(network_id)
            except OSError as error:
                errors.append(error)
        if errors:
            raise errors[0]

    async def _ensure_bridges(self, networks: Sequence[AttachedNetwork], present: Collection[str]) -> bool:
        """Create missing networks. Returns whether the engine was called, and so may have created bridges."""
        called = False
        for network in networks:
            name = bridge_name(network.network_id)
            if self._ensured.get(network.network_id) != network or name not in present:
                called = True
                if not await self._ensure(network, name):
                    continue
                if name not in present and name not in (await asyncio.to_thread(self._tunnels.observe)).bridges:
                    # Another program has deleted the bridge. The engine does not notice, and still lists the network.
                    self._ensured.pop(network.network_id, None)
                    if not await self._ensure(network, name, recreate=True):
                        continue
            await asyncio.to_thread(set_bridge_sysctls, name)
        return called

    async def _ensure(self, network: AttachedNetwork, name: str, *, recreate: bool = False) -> bool:
        """Create the network if it is missing, and return whether it exists. An error affects no other network."""
        try:
            if recreate:
                await self._call_engine(lambda: self._bridge_networks.remove(network.network_id))
            is_converged = await self._call_engine(lambda: self._bridge_networks.ensure(network, name))
        except OSError as error:
            if self._errors.get(network.network_id) != str(error):
                logger.error("could not set up network: %s", error, extra={"network_id": network.network_id})
            self._errors[network.network_id] = str(error)
            self._ensured.pop(network.network_id, None)
            self._existing = None
            return False
        self._errors.pop(network.network_id, None)
        if is_converged:
            self._ensured[network.network_id] = network
        if self._existing is not None:
            self._existing.add(network.network_id)
        return True

    async def _remove_others(self, network_ids: Collection[str]) -> None:
        if self._existing is None:
            try:
                self._existing = set(await self._call_engine(self._bridge_networks.names))
            except OSError as error:
                logger.error("networks cannot be removed yet: %s", error)
                return
        for network_id in sorted(self._existing.difference(network_ids)):
            self._ensured.pop(network_id, None)
            try:
                await self._call_engine(partial(self._bridge_networks.remove, network_id))
            except OSError as error:
                logger.warning("network is kept for now: %s", error, extra={"network_id": network_id})
            else:
                self._existing.discard(network_id)

    async def _call_engine(self, call: Callable[[], Awaitable[Result]]) -> Result:
        """Call the engine. Raises `OSError` if it returns an error or times out."""
        if not self._has_engine_timed_out:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ENGINE_TIMEOUT_S):
                    return await call()
        self._has_engine_timed_out = True
        raise TimeoutError(f"the node's engine did not respond within {ENGINE_TIMEOUT_S:g} s")


def _desired(configuration: NetworkConfiguration, present: Devices) -> list[Tunnel]:
    """The desired tunnels of all networks whose bridge exists."""
    configured = overlay_rules.desired_tunnels(configuration)
    return [tunnel for tunnel in configured if tunnel.bridge in present.bridges]
