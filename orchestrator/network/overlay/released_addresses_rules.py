"""After a task exits, every node temporarily responds to its own tasks at that task's address.

Proxies that poll the API for tasks notice late that one is gone, Traefik after up to 15 seconds. Without a response,
they would hang until their own timeout. So each node takes the address onto its bridge, as it does with virtual
addresses:

* A client that had kept an idle connection to the task gets another task of the service. The connection ended because
  it was found idle, and the client may not know yet that the task is gone.
* All others get an immediate reset, and can connect elsewhere. A client with a stale address should find out early,
  because the address will soon be gone.

Before that, while the task is being stopped, its container would refuse connections. So nodes drop the first packet of
new ones. The client sends it again after a second, and then gets a response.

The node releases the address when it is assigned to another task, and after `ANSWERED_FOR_S` in any case. The kernel
enforces the expiry: a node that keeps the address would cut its tasks off from the next owner, and `swarmd` may have
exited.

Only balancers send to tasks on the mesh's own network, and they are the first to know.

Pure.
"""

from collections.abc import Iterator, Mapping, Sequence, Set

from msgspec import Struct

from orchestrator.model.network import BalancedService, Endpoint, NetworkConfiguration
from orchestrator.network.overlay.overlay_rules import bridge_name

ANSWERED_FOR_S = 30.0
"""Twice as long as Traefik takes to notice, by default."""

Clients = Mapping[str, frozenset[str]]
"""By address of a task: the addresses of this node's tasks that keep idle connections to it."""


class ReleasedAddress(Struct, frozen=True):
    """An address whose task has ended."""

    network_id: str
    address: str
    service_id: str
    until: float
    """In seconds of the clock that was asked."""
    clients: tuple[str, ...] = ()
    """Those that get another task, sorted."""


def stopping_addresses(configuration: NetworkConfiguration) -> tuple[str, ...]:
    """Addresses of tasks that have been told to stop, where others of the service will take over."""
    return tuple(
        sorted(
            address
            for service in configuration.services
            for task in service.lingering
            # Tasks on silent nodes may serve as before.
            if task.node_id not in configuration.down
            for network_id, address in task.addresses
            if network_id in dict(service.virtual_addresses)
            and any(other.address_on(network_id) for other in service.endpoints)
        )
    )


def places_of(released: Sequence[ReleasedAddress]) -> tuple[tuple[str, str], ...]:
    """(bridge, address) of each."""
    return tuple((bridge_name(address.network_id), address.address) for address in released)


def tasks_in(configuration: NetworkConfiguration) -> Iterator[tuple[BalancedService, Endpoint]]:
    """The tasks that may have a container, each with its service."""
    for service in configuration.services:
        for task in (*service.endpoints, *service.draining, *service.lingering):
            yield service, task


def _addresses_in_use(configuration: NetworkConfiguration) -> Iterator[tuple[str, str]]:
    """(network id, address). The names have those of tasks that are still starting."""
    for _, task in tasks_in(configuration):
        yield from task.addresses
    for names in configuration.names:
        yield from ((names.network_id, task.address) for task in names.tasks)


class ReleasedAddresses:
    """The addresses of ended tasks, and who may still ask for them."""

    def __init__(self) -> None:
        self.present: tuple[ReleasedAddress, ...] = ()
        self.stopping: tuple[str, ...] = ()
        """Addresses that will be released in a moment."""
        self._announced: frozenset[tuple[str, str]] = frozenset()
        """(bridge, address) of all that neighbours take for ours. They may do so for hours after its release."""
        self._before: NetworkConfiguration | None = None
        self._clients: dict[str, frozenset[str]] = {}
        """By address of a draining task, those that have kept idle connections to it."""

    def note_idle_clients(self, clients: Clients) -> None:
        """Who keeps idle connections to which address."""
        for address, found in clients.items():
            self._clients[address] = self._clients.get(address, frozenset()) | found

    def follow(self, configuration: NetworkConfiguration, now: float) -> dict[tuple[str, str], float]:
        """The (bridge, address) pairs to answer for, and for how many seconds more. `now` is of a steady clock."""
        self.present = self._after(configuration, now)
        self.stopping = stopping_addresses(configuration)
        self._before = configuration
        bridges = {bridge_name(network.network_id) for network in configuration.networks}
        self._announced = frozenset(
            place for place in self._announced.union(places_of(self.present)) if place[0] in bridges
        )
        leaving = {
            address
            for service in configuration.services
            for task in (*service.draining, *service.lingering)
            for address in task.all_addresses
        }
        self._clients = {address: clients for address, clients in self._clients.items() if address in leaving}
        return dict(zip(places_of(self.present), (each.until - now for each in self.present), strict=True))

    def _after(self, configuration: NetworkConfiguration, now: float) -> tuple[ReleasedAddress, ...]:
        """The released addresses once the configuration has changed to this one."""
        taken = set(_addresses_in_use(configuration))
        named = {names.network_id for names in configuration.names}
        found = {(each.network_id, each.address): each for each in self.present}
        for service, task in tasks_in(self._before) if self._before else ():
            for network_id, address in task.addresses:
                clients = tuple(sorted(self._clients.get(address, ())))
                found[network_id, address] = ReleasedAddress(
                    network_id, address, service.service_id, now + ANSWERED_FOR_S, clients
                )
        return tuple(
            each
            for place, each in sorted(found.items())
            if place not in taken and each.network_id in named and each.until > now
        )

    def are_over(self, now: float) -> bool:
        """Whether any address is no longer to be answered for, so that the rules must follow."""
        return any(each.until <= now for each in self.present)

    def taken_up(self, serving: Set[str]) -> list[tuple[str, str]]:
        """The (bridge, address) pairs where other tasks serve now, each once: neighbours still take them for ours."""
        found = sorted(place for place in self._announced if place[1] in serving)
        self._announced = self._announced.difference(found)
        return found

    def forget(self) -> None:
        """Answer for none."""
        self.present, self.stopping, self._before = (), (), None
