"""After a task exits, every node temporarily responds to its own tasks at that task's address.

Proxies that poll the API for tasks notice late that one is gone, Traefik after up to 15 seconds. Without a response,
they would hang until their own timeout. So each node takes the address onto its bridge, as it does with virtual
addresses:

* A client that had kept an idle connection to the task gets another task of the service. The connection was closed
  because it was idle, and the client may not know yet that the task is gone.
* All others get an immediate reset, and can connect elsewhere. A client with a stale address should find out early,
  because the address will soon be gone.

Before that, while the task is being stopped, its container would refuse connections. So nodes drop the SYN of
new connections. The client retransmits it after a second, and then gets a response.

The node releases the address when it is assigned to another task, and after `TAKEOVER_S` in any case. The kernel
enforces the expiry: a node that keeps the address would cut its tasks off from the next owner, and `swarmd` may have
exited.

The ingress network needs none of this: only load balancers send to tasks there, and they are updated first.

Pure.
"""

from collections.abc import Iterator, Mapping, Sequence, Set

from msgspec import Struct

from orchestrator.model.network import Endpoint, LoadBalancedService, NetworkConfiguration
from orchestrator.network.overlay.overlay_rules import bridge_name

TAKEOVER_S = 30.0
"""Twice as long as Traefik takes to notice, by default."""

Clients = Mapping[str, frozenset[str]]
"""Maps a task's address to the addresses of local tasks with idle keep-alive connections to it."""


class ReleasedAddress(Struct, frozen=True):
    """The address of an exited task."""

    network_id: str
    address: str
    service_id: str
    expires_at: float
    """The expiry time, on the caller's monotonic clock."""
    clients: tuple[str, ...] = ()
    """The sorted addresses of the clients that are redirected to another task."""


def stopping_addresses(configuration: NetworkConfiguration) -> tuple[str, ...]:
    """Addresses of stopping tasks whose service has other tasks to take over."""
    return tuple(
        sorted(
            address
            for service in configuration.services
            for task in service.terminating
            # Tasks on unreachable nodes may still be serving.
            if task.node_id not in configuration.down
            for network_id, address in task.addresses
            if network_id in dict(service.virtual_ips)
            and any(other.address_on(network_id) for other in service.endpoints)
        )
    )


def bridge_addresses_of(released: Sequence[ReleasedAddress]) -> tuple[tuple[str, str], ...]:
    """The (bridge, address) pair of each released address."""
    return tuple((bridge_name(address.network_id), address.address) for address in released)


def tasks_in(configuration: NetworkConfiguration) -> Iterator[tuple[LoadBalancedService, Endpoint]]:
    """The tasks that may have a container, each with its service."""
    for service in configuration.services:
        for task in (*service.endpoints, *service.draining, *service.terminating):
            yield service, task


def _addresses_in_use(configuration: NetworkConfiguration) -> Iterator[tuple[str, str]]:
    """Yield (network id, address) pairs. The DNS records also cover tasks that are still starting."""
    for _, task in tasks_in(configuration):
        yield from task.addresses
    for zone in configuration.dns_zones:
        yield from ((zone.network_id, task.address) for task in zone.tasks)


class ReleasedAddresses:
    """Tracks the addresses of exited tasks, and the clients that may still connect to them."""

    def __init__(self) -> None:
        self.present: tuple[ReleasedAddress, ...] = ()
        self.stopping: tuple[str, ...] = ()
        """Addresses that are about to be released."""
        self._announced: frozenset[tuple[str, str]] = frozenset()
        """(bridge, address) pairs that ARP caches map to this node. An entry may persist for hours after the release.
        """
        self._previous: NetworkConfiguration | None = None
        self._clients: dict[str, frozenset[str]] = {}
        """Maps a draining task's address to the clients that have had idle connections to it."""

    def record_idle_clients(self, clients: Clients) -> None:
        """Record which clients have idle connections to which address."""
        for address, found in clients.items():
            self._clients[address] = self._clients.get(address, frozenset()) | found

    def update(self, configuration: NetworkConfiguration, now: float) -> dict[tuple[str, str], float]:
        """Return the (bridge, address) pairs to take over, with their remaining seconds. `now` is monotonic."""
        self.present = self._released_after(configuration, now)
        self.stopping = stopping_addresses(configuration)
        self._previous = configuration
        bridges = {bridge_name(network.network_id) for network in configuration.networks}
        self._announced = frozenset(
            pair for pair in self._announced.union(bridge_addresses_of(self.present)) if pair[0] in bridges
        )
        terminating = {
            address
            for service in configuration.services
            for task in (*service.draining, *service.terminating)
            for address in task.all_addresses
        }
        self._clients = {address: clients for address, clients in self._clients.items() if address in terminating}
        return dict(
            zip(bridge_addresses_of(self.present), (each.expires_at - now for each in self.present), strict=True)
        )

    def _released_after(self, configuration: NetworkConfiguration, now: float) -> tuple[ReleasedAddress, ...]:
        """Compute the released addresses after the change to this configuration."""
        in_use = set(_addresses_in_use(configuration))
        with_dns = {zone.network_id for zone in configuration.dns_zones}
        found = {(each.network_id, each.address): each for each in self.present}
        for service, task in tasks_in(self._previous) if self._previous else ():
            for network_id, address in task.addresses:
                clients = tuple(sorted(self._clients.get(address, ())))
                found[network_id, address] = ReleasedAddress(
                    network_id, address, service.service_id, now + TAKEOVER_S, clients
                )
        return tuple(
            each
            for pair, each in sorted(found.items())
            if pair not in in_use and each.network_id in with_dns and each.expires_at > now
        )

    def has_expired(self, now: float) -> bool:
        """Whether any address has expired, so that the rules must be updated."""
        return any(each.expires_at <= now for each in self.present)

    def pop_reassigned(self, serving: Set[str]) -> list[tuple[str, str]]:
        """Return, once each, the (bridge, address) pairs that new tasks use while ARP caches still map them here."""
        found = sorted(pair for pair in self._announced if pair[1] in serving)
        self._announced = self._announced.difference(found)
        return found

    def clear(self) -> None:
        """Drop all released addresses."""
        self.present, self.stopping, self._previous = (), (), None
