"""The node's data plane: overlay, balancers and tracked connections, changed in an order that loses no request.

`apply` works in this order:
1. networks and tunnels, so that every endpoint of a balancer can be reached;
2. the neighbour tables, because the address of a new endpoint may have been another container's a minute ago;
3. haproxy's servers, before connections are redirected to it;
4. the balancers, in one transaction, and the wait for packets that may have seen the old ones. A virtual address is on
   its bridge only while there are rules for it: it is removed before them, and added after them;
5. the DNS records, because now all that they resolve to can be reached;
6. the addresses of tasks that have ended, at which this node responds to its own tasks for a while;
7. the tracked connections, because from now on no new one can reach a withdrawn endpoint. For why zero open flows are
   final, see `flow_rules`.

Other programs may change the kernel's tables too: a restarting firewall flushes all rules. The data plane therefore
monitors its rules, and rewrites them all when any are missing.
"""

import asyncio
import logging
from collections.abc import Mapping
from itertools import count

from orchestrator.duties import end_duties, start_duty
from orchestrator.interfaces import BridgeNetworks, DataPlane
from orchestrator.model.network import Endpoint, NetworkConfiguration
from orchestrator.model.session import Flows
from orchestrator.network import guard_rules, kernel_settings
from orchestrator.network.balancing.avoidance_rules import without_nodes
from orchestrator.network.balancing.conntrack import Conntrack, FlowTable
from orchestrator.network.balancing.ingress import Ingress, uses_nftables
from orchestrator.network.balancing.ingress_rules import ingress_script, virtual_addresses
from orchestrator.network.balancing.port_claims import PortClaims
from orchestrator.network.http.http_ingress import HttpIngress
from orchestrator.network.names.server import NameServer
from orchestrator.network.nftables import RuleTable, an_address_in, latest_change
from orchestrator.network.overlay.bridge_addresses import BridgeAddresses, introduce
from orchestrator.network.overlay.overlay import Overlay
from orchestrator.network.overlay.released_addresses_rules import ReleasedAddresses
from orchestrator.network.own_subnets import explain_overlaps, own_subnets
from orchestrator.network.rtnetlink import ChangeMonitor

logger = logging.getLogger(__name__)

LOOK_INTERVAL_S = 1.0
"""Between looks whether others have changed any nftables rules. Such a look takes 0.1 ms."""
_DEVICES_EVERY = 5
"""Every so many looks the settings are compared, too, and tunnels and addresses if any has changed."""
_FIREWALL_EVERY = 10
"""The same for the rules that `iptables` made. If these are nftables rules, too, it is asked only after a change."""


class KernelDataPlane(DataPlane):
    """For the network namespace that `swarmd` runs in. The optional parts can be left out."""

    def __init__(
        self,
        bridge_networks: BridgeNetworks,
        *,
        name_server: NameServer | None = None,
        http_ingress: HttpIngress | None = None,
        ports: PortClaims | None = None,
    ) -> None:
        self._overlay = Overlay(bridge_networks)
        self._addresses = BridgeAddresses()
        self._ingress = Ingress()
        self._ports = ports or PortClaims()
        self._name_firewall = RuleTable(guard_rules.NAMES)
        self._tunnel_guard = RuleTable(guard_rules.TUNNELS)
        self._tables = (self._ingress, self._name_firewall, self._tunnel_guard)
        self._intact_at = b""
        """The latest change of nftables rules after which all of ours were found."""
        self._name_server = name_server
        self._http_ingress = http_ingress
        self._flows = FlowTable(Conntrack(), lambda: asyncio.get_running_loop().time())
        self._serving: frozenset[str] = frozenset()
        self._applied: NetworkConfiguration | None = None
        self._released = ReleasedAddresses()
        self._avoided: frozenset[str] = frozenset()
        self._refused: frozenset[str] = frozenset()
        """Ids of networks that the engine refused at the last attempt. Only the names depend on it: networks are
        isolated even if a bridge is still in its old form, with containers."""
        self._devices = ChangeMonitor()
        self._whole: NetworkConfiguration | None = None
        """The configuration for which all devices and addresses were found, until one of them changes."""
        self._subnets: dict[str, str] | None = None
        """The networks that the node's own interfaces are on, until one of them changes."""
        self._firewall_passed_at = b""
        """The latest change of nftables rules after which the firewall was found to let our connections pass."""
        self._watch: asyncio.Task[None] | None = None
        self._conflicts: list[str] = []
        self._damage = ""
        """What others have changed, until everything is written again."""
        self._turn = asyncio.Lock()
        """Allows one change at a time, and no measurement during one."""

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[str]:
        if self._watch is None:
            self._watch = start_duty(self._repair_damage, "network watch")
        async with self._turn:
            return await self._carry(configuration)

    async def _carry(self, configuration: NetworkConfiguration) -> frozenset[str]:
        endpoints = (endpoint for service in configuration.services for endpoint in service.endpoints)
        serving = frozenset(address for endpoint in endpoints for address in endpoint.all_addresses)
        wanted = virtual_addresses(configuration)
        released = self._released.follow(configuration, asyncio.get_running_loop().time())
        await asyncio.to_thread(kernel_settings.set_node_settings)
        await self._tunnel_guard.load(guard_rules.tunnels_script(configuration))
        self._refused = await self._overlay.apply(configuration)
        await self._overlay.forget_neighbours(sorted(serving - self._serving))
        await asyncio.to_thread(lambda: self._addresses.remove_others((*wanted, *released)))
        living = without_nodes(configuration, self._avoided)
        await self._balance(living)
        await asyncio.to_thread(lambda: self._addresses.add(wanted))
        if released:
            await asyncio.to_thread(lambda: self._addresses.take_over(released))
        for place in self._released.taken_up(serving):
            await asyncio.to_thread(introduce, *place)
        self._serving = serving
        await self._name_firewall.load(guard_rules.names_script(configuration))
        if self._name_server is not None:
            await self._name_server.apply(living, not_carried=self._refused)
        await self._flows.follow(living)
        if self._applied is None:
            # Last, because the rules of an earlier version depend on these settings.
            await asyncio.to_thread(kernel_settings.restore_retired_settings)
        self._applied = configuration
        return self._refused

    async def avoid(self, node_ids: frozenset[str]) -> None:
        async with self._turn:
            self._avoided = node_ids
            if self._applied is None:
                return
            living = without_nodes(self._applied, node_ids)
            await self._balance(living)
            if self._name_server is not None:
                await self._name_server.apply(living, not_carried=self._refused)
            # This deletes no established connection: until the managers agree, it may be a false alarm.
            await self._flows.follow(living)

    def note_idle_clients(self, clients: Mapping[str, frozenset[str]]) -> None:
        self._released.note_idle_clients(clients)

    async def flows(self, configuration: NetworkConfiguration) -> Flows:
        async with self._turn:
            flows = dict(await self._flows.open(configuration))
            busy = await self._http_ingress.busy_tasks() if self._http_ingress is not None else frozenset[str]()
            for endpoint in (endpoint for service in configuration.services for endpoint in service.draining):
                more = (endpoint.task_id in busy) + self._is_recently_resolved(endpoint)
                if more:
                    flows[endpoint.task_id] = flows.get(endpoint.task_id, 0) + more
            return tuple(sorted(flows.items()))

    def recently_resolved(self, configuration: NetworkConfiguration) -> frozenset[str]:
        draining = (endpoint for service in configuration.services for endpoint in service.draining)
        return frozenset(endpoint.task_id for endpoint in draining if self._is_recently_resolved(endpoint))

    def _is_recently_resolved(self, endpoint: Endpoint) -> bool:
        return self._name_server is not None and self._name_server.is_recently_resolved(endpoint.all_addresses)

    async def _balance(self, configuration: NetworkConfiguration) -> None:
        configuration = await self._ports.permitted(configuration)
        http_ports, http_at = frozenset[int](), ""
        if self._http_ingress is not None:
            http_ports, http_at = await self._http_ingress.apply(configuration), self._http_ingress.listens_at
        script = ingress_script(configuration, http_ports, http_at, self._released.present, self._released.stopping)
        if await self._ingress.apply(script, has_http=bool(http_ports)):
            logger.info("balancers changed", extra={"revision": configuration.revision})

    async def _repair_damage(self) -> None:
        """Write everything again when others have changed a part of it."""
        for look in count(1):
            await asyncio.sleep(LOOK_INTERVAL_S)
            async with self._turn:
                if self._applied is None:
                    continue
                found = await self._find_damage(self._applied, look)
                if found and found != self._damage:
                    logger.warning("another program changed the node's %s: reapplying the configuration", found)
                self._damage = found or self._damage
                if self._damage:
                    for table in self._tables:
                        table.forget()
                    await self._carry(self._applied)
                    self._damage = ""
                elif self._released.are_over(asyncio.get_running_loop().time()):
                    await self._carry(self._applied)
                elif look % _DEVICES_EVERY == 0:
                    if self._refused:
                        await self._carry(self._applied)
                    await self._find_conflicts(self._applied)

    async def _find_damage(self, configuration: NetworkConfiguration, look: int) -> str:
        change = latest_change()
        if change != self._intact_at:
            if not all([await table.is_intact() for table in self._tables]):
                return "nftables rules"
            self._intact_at = change
        if look % _FIREWALL_EVERY == 0 and not await self._passes_firewall():
            return "iptables rules"
        if look % _DEVICES_EVERY:
            return ""
        if not await asyncio.to_thread(kernel_settings.has_node_settings):
            return "kernel settings"
        if self._devices.has_changed():
            self._whole = self._subnets = None
        if configuration is self._whole:
            return ""
        if not await self._overlay.is_whole(configuration):
            return "bridges and tunnels"
        wanted = virtual_addresses(configuration)
        if not await asyncio.to_thread(lambda: self._addresses.has(wanted)):
            return "addresses"
        self._whole = configuration
        return ""

    async def _passes_firewall(self) -> bool:
        if self._intact_at == self._firewall_passed_at:
            return True
        if not await self._ingress.passes_firewall():
            return False
        if await uses_nftables():
            self._firewall_passed_at = self._intact_at
        return True

    async def _find_conflicts(self, configuration: NetworkConfiguration) -> None:
        """Find what the cluster and the node's other users have both taken."""
        if self._ports.refused:
            # They may be free by now.
            await self._balance(without_nodes(configuration, self._avoided))
        if self._subnets is None:
            self._subnets = await asyncio.to_thread(own_subnets)
        found = explain_overlaps(configuration.networks, self._subnets)
        if stranger := await asyncio.to_thread(lambda: an_address_in(guard_rules.TUNNELS, guard_rules.STRANGERS)):
            found.append(f"packets for overlay networks from {stranger} are dropped: no node has that address")
        for warning in found:
            if warning not in self._conflicts:
                logger.warning("%s", warning)
        self._conflicts = found

    @property
    def warnings(self) -> list[str]:
        """What keeps this node's network from being whole until a person changes something, for `docker info`."""
        return [f"WARNING: swarmd: {warning}" for warning in (*self._ports.warnings, *self._conflicts)]

    async def subnets(self) -> tuple[str, ...]:
        return tuple(sorted(await asyncio.to_thread(own_subnets)))

    async def close(self) -> None:
        """End the watch. The kernel goes on as it is."""
        if self._watch is not None:
            await end_duties(self._watch)
            self._watch = None
        self._devices.close()

    async def remove(self) -> None:
        """Remove everything of ours from the kernel. Raises `OSError` when a network is still in use."""
        await self.close()
        async with self._turn:
            if self._name_server is not None:
                await self._name_server.close()
            await self._name_firewall.remove()
            await self._tunnel_guard.remove()
            await asyncio.to_thread(lambda: self._addresses.remove_others(()))
            await self._ingress.remove()
            if self._http_ingress is not None:
                await self._http_ingress.remove()
            self._serving = frozenset()
            self._applied, self._avoided, self._refused = None, frozenset(), frozenset()
            self._released.forget()
            await self._overlay.remove()
            await asyncio.to_thread(kernel_settings.restore_node_settings)
