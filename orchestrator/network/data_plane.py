"""The node's data plane: overlay, load balancers and conntrack entries, changed in an order that loses no request.

`apply` works in this order:
1. networks and tunnels, so that every endpoint of a balancer can be reached;
2. the neighbour tables, because the address of a new endpoint may have belonged to another container;
3. haproxy's servers, before connections are redirected to it;
4. the balancers, in one transaction, and the wait for packets that may have seen the old ones. A virtual IP is on
   its bridge only while there are rules for it: it is removed before them, and added after them;
5. the DNS records, because now all that they resolve to can be reached;
6. the addresses of exited tasks, which this node temporarily takes over for its own tasks;
7. the conntrack entries, because no new connection can reach a withdrawn endpoint any more. `flow_rules` explains why
   a count of zero open flows is final.

Other programs may change the kernel's tables too: a restarting firewall flushes all rules. The data plane therefore
monitors its rules, and rewrites them all when any are missing.
"""

import asyncio
import logging
from collections.abc import Mapping
from functools import partial
from itertools import count

from orchestrator.interfaces import BridgeNetworks, DataPlane
from orchestrator.model.network import Endpoint, NetworkConfiguration
from orchestrator.model.session import Flows
from orchestrator.network import firewall_rules, sysctls
from orchestrator.network.balancing.conntrack import Conntrack
from orchestrator.network.balancing.exclusion_rules import without_nodes
from orchestrator.network.balancing.flow_table import FlowTable
from orchestrator.network.balancing.ingress import Ingress, uses_nftables
from orchestrator.network.balancing.ingress_rules import ingress_script, virtual_ips
from orchestrator.network.balancing.port_claims import PortClaims
from orchestrator.network.commands import CommandFailed
from orchestrator.network.dns.server import NameServer
from orchestrator.network.host_subnets import explain_overlaps, host_subnets
from orchestrator.network.http.config_rules import PORT as HAPROXY_PORT
from orchestrator.network.http.http_ingress import HttpIngress
from orchestrator.network.nftables import RuleTable, any_set_element, ruleset_generation
from orchestrator.network.overlay.bridge_addresses import BridgeAddresses, announce_new_owner
from orchestrator.network.overlay.frame_filter import FrameFilter
from orchestrator.network.overlay.overlay import Overlay
from orchestrator.network.overlay.released_addresses_rules import ReleasedAddresses
from orchestrator.network.rtnetlink import ChangeMonitor
from orchestrator.supervision import cancel_and_wait, start_supervised

logger = logging.getLogger(__name__)

CHECK_INTERVAL_S = 1.0
"""Interval between checks for external changes to nftables rules. A check takes 0.1 ms."""
_DEVICES_EVERY = 5
"""Every n-th check also compares the sysctls and, if any device has changed, the tunnels and addresses."""
_FIREWALL_EVERY = 10
"""Every n-th check also verifies the `iptables` rules; with the nftables backend, only after a ruleset change."""


class KernelDataPlane(DataPlane):
    """The data plane in the network namespace of `swarmd`. The DNS server and the HTTP ingress are optional."""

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
        self._dns_firewall = RuleTable(firewall_rules.DNS_TABLE)
        self._tunnel_firewall = RuleTable(firewall_rules.TUNNELS_TABLE)
        self._frame_filter = FrameFilter()
        self._tables = (self._ingress, self._frame_filter, self._dns_firewall, self._tunnel_firewall)
        self._intact_generation = b""
        """The latest nftables generation at which all of our rules were intact."""
        self._name_server = name_server
        self._http_ingress = http_ingress
        self._flows = FlowTable(Conntrack(), lambda: asyncio.get_running_loop().time())
        self._serving: frozenset[str] = frozenset()
        self._applied: NetworkConfiguration | None = None
        self._released = ReleasedAddresses()
        self._excluded: frozenset[str] = frozenset()
        self._rejected: frozenset[str] = frozenset()
        """Ids of the networks that the engine rejected at the last attempt. Only DNS depends on this: networks are
        isolated even while an outdated bridge still has containers."""
        self._devices = ChangeMonitor()
        self._verified: NetworkConfiguration | None = None
        """The configuration whose devices and addresses were all verified; None after any of them changes."""
        self._subnets: dict[str, str] | None = None
        """The cached subnets of the node's own interfaces; None after any interface changes."""
        self._firewall_generation = b""
        """The latest nftables generation at which the firewall accepted our connections."""
        self._monitor: asyncio.Task[None] | None = None
        self._conflicts: list[str] = []
        self._rule_errors: list[str] = []
        """Why the latest configuration is not applied. The plugin looks for this warning."""
        self._drift = ""
        """What another program has changed; empty once the configuration is reapplied."""
        self._lock = asyncio.Lock()
        """Serializes changes and measurements."""

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[str]:
        if self._monitor is None:
            self._monitor = start_supervised(self._repair_drift, "network watch")
        async with self._lock:
            try:
                rejected_networks = await self._apply(configuration)
            except CommandFailed as error:
                # The second line of nft's error is the rule.
                reason = ": ".join(line.strip() for line in error.output.splitlines()[:2]) or error.strerror
                self._rule_errors = [f"the kernel rejects the network rules: {reason}"]
                raise
            self._rule_errors = []
            return rejected_networks

    async def _apply(self, configuration: NetworkConfiguration) -> frozenset[str]:
        endpoints = (endpoint for service in configuration.services for endpoint in service.endpoints)
        serving = frozenset(address for endpoint in endpoints for address in endpoint.all_addresses)
        desired = virtual_ips(configuration)
        released = self._released.update(configuration, asyncio.get_running_loop().time())
        await asyncio.to_thread(sysctls.set_node_sysctls)
        await self._tunnel_firewall.load(firewall_rules.tunnels_script(configuration))
        self._rejected = await self._overlay.apply(configuration)
        await self._overlay.flush_neighbours(sorted(serving - self._serving))
        await asyncio.to_thread(lambda: self._addresses.prune((*desired, *released)))
        alive = without_nodes(configuration, self._excluded)
        await self._apply_balancers(alive)
        await self._frame_filter.apply(configuration.networks, (*desired, *released), self._released.stopping)
        await asyncio.to_thread(lambda: self._addresses.add(desired))
        if released:
            await asyncio.to_thread(lambda: self._addresses.take_over(released))
        for bridge_address in self._released.pop_reassigned(serving):
            await asyncio.to_thread(announce_new_owner, *bridge_address)
        self._serving = serving
        await self._dns_firewall.load(firewall_rules.dns_script(configuration))
        if self._name_server is not None:
            await self._name_server.apply(alive, unavailable=self._rejected)
        await self._flows.sync(alive)
        self._applied = configuration
        return self._rejected

    async def exclude_nodes(self, node_ids: frozenset[str]) -> None:
        async with self._lock:
            self._excluded = node_ids
            if self._applied is None:
                return
            alive = without_nodes(self._applied, node_ids)
            await self._apply_balancers(alive)
            if self._name_server is not None:
                await self._name_server.apply(alive, unavailable=self._rejected)
            # This deletes no established connection: until the managers agree, the detection may be a false positive.
            await self._flows.sync(alive)

    def record_idle_clients(self, clients: Mapping[str, frozenset[str]]) -> None:
        self._released.record_idle_clients(clients)

    async def flows(self, configuration: NetworkConfiguration) -> Flows:
        async with self._lock:
            flows = dict(await self._flows.count_open(configuration))
            busy = await self._http_ingress.busy_tasks() if self._http_ingress is not None else frozenset[str]()
            for endpoint in (endpoint for service in configuration.services for endpoint in service.draining):
                extra = (endpoint.task_id in busy) + self._is_recently_resolved(endpoint)
                if extra:
                    flows[endpoint.task_id] = flows.get(endpoint.task_id, 0) + extra
            return tuple(sorted(flows.items()))

    def recently_resolved(self, configuration: NetworkConfiguration) -> frozenset[str]:
        draining = (endpoint for service in configuration.services for endpoint in service.draining)
        return frozenset(endpoint.task_id for endpoint in draining if self._is_recently_resolved(endpoint))

    def _is_recently_resolved(self, endpoint: Endpoint) -> bool:
        return self._name_server is not None and self._name_server.is_recently_resolved(endpoint.all_addresses)

    async def _apply_balancers(self, configuration: NetworkConfiguration) -> None:
        configuration = await self._ports.permitted(configuration)
        http_ports = frozenset[int]() if self._http_ingress is None else await self._http_ingress.apply(configuration)
        script_for = partial(ingress_script, configuration, http_ports, f":{HAPROXY_PORT}", self._released.present)
        if await self._ingress.apply(script_for, has_http=bool(http_ports)):
            logger.info("balancers changed", extra={"revision": configuration.revision})

    async def _repair_drift(self) -> None:
        """Reapply the configuration whenever another program has changed a part of it."""
        for check_number in count(1):
            await asyncio.sleep(CHECK_INTERVAL_S)
            async with self._lock:
                if self._applied is None:
                    continue
                found = await self._find_drift(self._applied, check_number)
                if found and found != self._drift:
                    logger.warning("another program changed the node's %s: reapplying the configuration", found)
                self._drift = found or self._drift
                if self._drift:
                    for table in self._tables:
                        table.invalidate()
                    await self._apply(self._applied)
                    self._drift = ""
                elif self._released.has_expired(asyncio.get_running_loop().time()):
                    await self._apply(self._applied)
                elif check_number % _DEVICES_EVERY == 0:
                    if self._rejected:
                        await self._apply(self._applied)
                    await self._find_conflicts(self._applied)

    async def _find_drift(self, configuration: NetworkConfiguration, check_number: int) -> str:
        generation = ruleset_generation()
        if generation != self._intact_generation:
            if not all([await table.is_intact() for table in self._tables]):
                return "nftables rules"
            self._intact_generation = generation
        if check_number % _FIREWALL_EVERY == 0 and not await self._passes_firewall():
            return "iptables rules"
        if check_number % _DEVICES_EVERY:
            return ""
        if not await asyncio.to_thread(sysctls.has_node_sysctls):
            return "kernel settings"
        if self._devices.has_changed():
            self._verified = self._subnets = None
        if configuration is self._verified:
            return ""
        if not await self._overlay.is_intact(configuration):
            return "bridges and tunnels"
        desired = virtual_ips(configuration)
        has_virtual_ips = await asyncio.to_thread(self._addresses.has, desired)
        if not has_virtual_ips or not await self._ingress.has_current_addresses():
            return "addresses"
        self._verified = configuration
        return ""

    async def _passes_firewall(self) -> bool:
        if self._intact_generation == self._firewall_generation:
            return True
        if not await self._ingress.passes_firewall():
            return False
        if await uses_nftables():
            self._firewall_generation = self._intact_generation
        return True

    async def _find_conflicts(self, configuration: NetworkConfiguration) -> None:
        """Find ports, subnets and addresses on which the cluster conflicts with the node's other users."""
        if self._ports.conflicts:
            # The ports may be free by now.
            await self._apply_balancers(without_nodes(configuration, self._excluded))
        if self._subnets is None:
            self._subnets = await asyncio.to_thread(host_subnets)
        found = explain_overlaps(configuration.networks, self._subnets)
        if source := await asyncio.to_thread(
            lambda: any_set_element(firewall_rules.TUNNELS_TABLE, firewall_rules.UNKNOWN_SOURCES)
        ):
            found.append(f"packets for overlay networks from {source} are dropped: no node has that address")
        for warning in found:
            if warning not in self._conflicts:
                logger.warning("%s", warning)
        self._conflicts = found

    @property
    def warnings(self) -> list[str]:
        """Network problems on this node that need an operator, for `docker info`."""
        warnings = (*self._rule_errors, *self._ports.warnings, *self._conflicts, *self._ingress.fallbacks.values())
        return [f"WARNING: swarmd: {warning}" for warning in warnings]

    async def subnets(self) -> tuple[str, ...]:
        return tuple(sorted(await asyncio.to_thread(host_subnets)))

    async def close(self) -> None:
        """Stop monitoring. The kernel keeps its configuration."""
        if self._monitor is not None:
            await cancel_and_wait(self._monitor)
            self._monitor = None
        self._devices.close()

    async def remove(self) -> None:
        """Remove all of the data plane's kernel state. Raises `OSError` if a network is still in use."""
        await self.close()
        async with self._lock:
            if self._name_server is not None:
                await self._name_server.close()
            await asyncio.to_thread(lambda: self._addresses.prune(()))
            for table in self._tables:
                await table.remove()
            if self._http_ingress is not None:
                await self._http_ingress.remove()
            self._serving = frozenset()
            self._applied, self._excluded, self._rejected = None, frozenset(), frozenset()
            self._released.clear()
            self._rule_errors = []
            await self._overlay.remove()
            await asyncio.to_thread(sysctls.restore_node_sysctls)
